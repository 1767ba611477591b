{{- define "seqsvr.selector" -}}
app.kubernetes.io/name: seqsvr
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "seqsvr.labels" -}}
{{ include "seqsvr.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* A pod's DNS name is POD.DOMAIN. */}}
{{- define "seqsvr.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The settings that all pods share. */}}
{{- define "seqsvr.config" -}}
{{- if eq .Values.insecure (not (empty .Values.tls.secretName)) }}
  {{- fail "set either tls.secretName or insecure=true" }}
{{- end }}
{{- if lt (int .Values.replicas) (int .Values.initialReplicas) }}
  {{- fail "replicas is below initialReplicas, and bootstrap waits for all initial pods: set both for a single node" }}
{{- end }}
{{- range list "node" "peers" "join" "advertise_host" "listen" "http" "redis" "data" "backup_dir" "arena_dir" "arena_max_mb" "tls_dir" "insecure" }}
  {{- if hasKey $.Values.config . }}{{ fail (printf "config.%s is set by the chart: see values.yaml" .) }}{{ end }}
{{- end }}
{{- $config := dict "data" "/var/lib/seqsvr/data/node" "backup_dir" "/var/lib/seqsvr/backups/node" "arena_max_mb" (int .Values.arenaMB) "log_format" "json" }}
{{- $config = merge $config (ternary (dict "insecure" true) (dict "tls_dir" "/etc/seqsvr-tls" "initial_admin" "admin") .Values.insecure) }}
{{- /* The server already accepts the Service's other names. */}}
{{- $hosts := prepend (.Values.config.http_allowed_hosts | default list) (printf "%s.%s" .Release.Name .Release.Namespace) }}
{{- mergeOverwrite $config .Values.config (dict "http_allowed_hosts" $hosts) | toYaml }}
{{- end }}
