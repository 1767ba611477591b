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

{{/* A Kubernetes quantity in whole MiB. */}}
{{- define "seqsvr.mebibytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60 }}
{{- $number := regexFind "^[+]?[0-9.]+([eE][-+]?[0-9]+)?" (toString .) }}
{{- $unit := get $units (trimPrefix $number (toString .)) }}
{{- if not (and $number $unit) }}{{ fail (printf "resources.limits.memory: %v is not a quantity such as 3Gi" .) }}{{ end }}
{{- divf (mulf $number $unit) 0x1p20 | int64 }}
{{- end }}

{{/* The settings that all pods share. */}}
{{- define "seqsvr.config" -}}
{{- if eq .Values.insecure (not (empty .Values.tls.secretName)) }}
  {{- fail "set either tls.secretName or insecure=true" }}
{{- end }}
{{- if lt (int .Values.replicas) (int .Values.initialReplicas) }}
  {{- fail "replicas is below initialReplicas, and bootstrap waits for all initial pods: set both for a single node" }}
{{- end }}
{{- with ((.Values.resources).limits).memory }}
  {{- $needed := add $.Values.arenaMB 256 }}
  {{- if lt (include "seqsvr.mebibytes" . | int64) $needed }}
    {{- fail (printf "resources.limits.memory is %v, but arenaMB and 256 MiB for the process need at least %dMi: raise the limit or lower arenaMB" . $needed) }}
  {{- end }}
{{- end }}
{{- range $key := list "node" "peers" "join" "advertise_host" "listen" "http" "redis" "data" "backup_dir" "arena_dir" "arena_max_mb" "tls_dir" "insecure" }}
  {{- if hasKey $.Values.config . }}{{ fail (printf "config.%s is set by the chart: see values.yaml" .) }}{{ end }}
  {{- range $.Values.extraEnv }}
    {{- if eq .name (print "SEQ_" (upper $key)) }}{{ fail (printf "extraEnv: %s overrides a setting of the chart: see values.yaml" .name) }}{{ end }}
  {{- end }}
{{- end }}
{{- $config := dict "data" "/var/lib/seqsvr/data/node" "backup_dir" "/var/lib/seqsvr/backups/node" "arena_max_mb" (int .Values.arenaMB) "log_format" "json" }}
{{- $config = merge $config (ternary (dict "insecure" true) (dict "tls_dir" "/etc/seqsvr-tls" "initial_admin" "admin") .Values.insecure) }}
{{- /* The server already accepts the Service's other names. */}}
{{- $hosts := prepend (.Values.config.http_allowed_hosts | default list) (printf "%s.%s" .Release.Name .Release.Namespace) }}
{{- mergeOverwrite $config .Values.config (dict "http_allowed_hosts" $hosts) | toYaml }}
{{- end }}
