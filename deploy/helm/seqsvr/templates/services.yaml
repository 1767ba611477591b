apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "seqsvr.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- if .Values.service.allSets }}
  selector: {{- include "seqsvr.clusterSelector" . | nindent 4 }}
  {{- else }}
  selector: {{- include "seqsvr.selector" . | nindent 4 }}
  {{- end }}
  ports:
    - {name: client, port: 7100}
    - {name: http, port: 7180}
    - {name: redis, port: 7379}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "seqsvr.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # Pods must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "seqsvr.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 7180}
