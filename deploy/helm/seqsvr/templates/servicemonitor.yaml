{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ merge (include "seqsvr.labels" . | fromYaml) .Values.serviceMonitor.labels | toJson }}
spec:
  selector:
    matchLabels: {{- include "seqsvr.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: http
      interval: 15s
      # The alert rules expect one job per cluster, with "seqsvr" in its name.
      relabelings:
        - {action: replace, targetLabel: job, replacement: "seqsvr/{{ .Release.Namespace }}/{{ .Release.Name }}"}
      {{- with .Values.tls.secretName }}
      {{- $_ := required "serviceMonitor.tokenSecretName is required with TLS" $.Values.serviceMonitor.tokenSecretName }}
      scheme: https
      tlsConfig:
        # seqsvr puts this name in every node certificate.
        serverName: localhost
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      {{- with .Values.serviceMonitor.tokenSecretName }}
      authorization:
        credentials: {name: {{ quote . }}, key: token}
      {{- end }}
{{- end }}
