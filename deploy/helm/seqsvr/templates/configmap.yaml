{{- $domain := include "seqsvr.domain" . }}
{{- $peers := list }}
{{- $hosts := list }}
{{- range until (int .Values.replicas) }}
  {{- $pod := printf "%s-%d" $.Release.Name . }}
  {{- $host := printf "%s.%s" $pod $domain }}
  {{- $peers = append $peers (print $pod "=" (ternary $host (printf "%s:7120/%s:7110" $host $host) (empty ($.Values.pool).enabled))) }}
  {{- $hosts = append $hosts $host }}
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
    {{- if ($.Values.pool).enabled }}
    {{- range $name, $port := dict "rpc" 7110 "raft" 7120 "http" 7180 }}
    {{ $name }}_listen: ":{{ $port }}"
    {{ $name }}_advertise: {{ $pod }}.{{ $domain }}:{{ $port }}
    {{- end }}
    {{- if lt . (len $peers) }}
    bootstrap: true
    peers: {{ toJson $peers }}
    {{- end }}
    {{- else }}
    advertise_host: {{ $pod }}.{{ $domain }}
    {{- /* A single pod lists itself too. Without data, it then starts closed instead of exiting, so that it can be opened. */}}
    {{- if lt . (len $peers) }}
    peers: {{ toJson $peers }}
    {{- else }}
    join: {{ without $hosts (index $hosts .) | toJson }}
    {{- end }}
    {{- end }}
    {{- include "seqsvr.config" $ | nindent 4 }}
  {{- end }}
