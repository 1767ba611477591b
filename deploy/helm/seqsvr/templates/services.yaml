{{- $allocs := dict "member" (.Values.pool).enabled "Release" .Release }}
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
  selector: {{- include "seqsvr.selector" $allocs | nindent 4 }}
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
{{- if and (.Values.pool).enabled .Values.serviceMonitor.enabled }}
---
# The ServiceMonitor finds the pool's pods through this Service, also while they are unready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-pool
  labels: {{- include "seqsvr.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "seqsvr.selector" $allocs | nindent 4 }}
  ports:
    - {name: http, port: 7180}
{{- end }}
