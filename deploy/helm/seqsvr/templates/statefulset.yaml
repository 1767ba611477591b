{{- include "seqsvr.checkTiers" . }}
{{- include "seqsvr.checkUpgrade" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "seqsvr.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-nodes
  # No pod is ready without a quorum, so all must start together.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy | default "RollingUpdate" }}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "seqsvr.selector" . | nindent 6 }}
  template: {{- include "seqsvr.podTemplate" . | nindent 4 }}
  volumeClaimTemplates:
    {{- range $name, $volume := .Values.persistence }}
    - metadata: {name: {{ $name }}}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $volume.size }}}
    {{- end }}
