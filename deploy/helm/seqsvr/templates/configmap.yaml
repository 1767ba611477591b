{{- $domain := include "seqsvr.domain" . }}
{{- $peers := list }}
{{- $hosts := list }}
{{- range until (int .Values.replicas) }}
  {{- $pod := printf "%s-%d" $.Release.Name . }}
  {{- $peers = append $peers (printf "%s=%s.%s" $pod $pod $domain) }}
  {{- $hosts = append $hosts (printf "%s.%s" $pod $domain) }}
{{- end }}
{{- $peers = slice $peers 0 (min .Values.initialReplicas .Values.replicas) }}
{{- /* A single node that has grown must join the others after losing its disk. */}}
{{- if and (eq (len $peers) 1) (gt (len $hosts) 1) }}{{ $peers = list }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "seqsvr.labels" . | nindent 4 }}
data:
  {{- range until (int .Values.replicas) }}
  {{- $pod := printf "%s-%d" $.Release.Name . }}
  {{ $pod }}.yaml: |
    node: {{ $pod }}
    advertise_host: {{ $pod }}.{{ $domain }}
    {{- if lt . (len $peers) }}
    peers: {{ toJson $peers }}
    {{- else }}
    join: {{ without $hosts (index $hosts .) | toJson }}
    {{- end }}
    {{- /* Without data, a single node would exit. It must start closed, so that it can be opened or restored. */}}
    {{- if and (eq (len $hosts) 1) (not (hasKey $.Values.config "found_closed")) (not $.Values.config.directory) }}
    found_closed: true
    {{- end }}
    {{- include "seqsvr.config" $ | nindent 4 }}
  {{- end }}
