{{/*
The templates describe three kinds of pod. Without a pool, the StatefulSet's pods have both tiers. With a pool, they
have only a store, and the pool's pods have the AllocSvrs. The context of the pool's pods has .member; see pool.yaml.
*/}}

{{/* Not empty if the pod has an AllocSvr. The values of an old release have no pool. */}}
{{- define "seqsvr.hasAlloc" -}}
{{ if or .member (not (.Values.pool).enabled) }}true{{ end }}
{{- end }}

{{- define "seqsvr.arenaMB" -}}
{{ ternary 0 (int .Values.arenaMB) (empty (include "seqsvr.hasAlloc" .)) }}
{{- end }}

{{- define "seqsvr.selector" -}}
app.kubernetes.io/name: seqsvr{{ if .member }}-pool{{ end }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "seqsvr.labels" -}}
{{ include "seqsvr.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The label that the AllocSvrs of all Sets of a cluster share. */}}
{{- define "seqsvr.clusterSelector" -}}
seqsvr/first-release: {{ .Values.firstRelease | default .Release.Name | quote }}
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
{{- if not (and $number $unit) }}{{ fail (printf "resources: the memory %v is not a quantity such as 3Gi" .) }}{{ end }}
{{- divf (mulf $number $unit) 0x1p20 | int64 }}
{{- end }}

{{/* The value of a setting from extraEnv or config, given (list ROOT KEY DEFAULT). */}}
{{- define "seqsvr.setting" -}}
{{- $root := index . 0 }}
{{- $key := index . 1 }}
{{- $value := ternary (get $root.Values.config $key) (index . 2) (hasKey $root.Values.config $key) }}
{{- range $root.Values.extraEnv }}
  {{- if and (eq .name (print "SEQ_" (upper $key))) .value }}{{ $value = .value }}{{ end }}
{{- end }}
{{- ternary (int64 $value) $value (kindIs "float64" $value) }}
{{- end }}

{{- define "seqsvr.image" -}}
{{ printf "%s:%v" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

{{- define "seqsvr.podSecurityContext" -}}
{{- $default := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- .Values.podSecurityContext | default $default | toJson }}
{{- end }}

{{/*
The MiB that a pod needs beside its store: the arena, a third as much for its indexes, and 192 for
connections, requests and the kernel. It repeats the server's rule, storemem.ContainerMB.
*/}}
{{- define "seqsvr.besideStoreMB" -}}
{{- $arena := include "seqsvr.arenaMB" . }}
{{- add $arena (div $arena 3) 192 }}
{{- end }}

{{/*
The server's default store_memory_mb for the pod's memory, but never more than the limit leaves for
the store. The server cannot see a request, and would budget a third of the machine.
*/}}
{{- define "seqsvr.storeMemoryMB" -}}
{{- $limit := ((.Values.resources).limits).memory }}
{{- with $limit | default ((.Values.resources).requests).memory }}
  {{- $total := include "seqsvr.mebibytes" . | int64 }}
  {{- $left := sub $total (include "seqsvr.arenaMB" $) }}
  {{- $mb := min (div $total 3) (div (mul $left 2) 3) 16384 | max 400 }}
  {{- ternary $mb (min $mb (sub $total (include "seqsvr.besideStoreMB" $))) (empty $limit) }}
{{- end }}
{{- end }}

{{/* A Go duration in whole seconds. */}}
{{- define "seqsvr.seconds" -}}
{{ toDate "2006-01-02Z07:00" "1970-01-01Z" | mustDateModify . | unixEpoch }}
{{- end }}

{{/* How long a terminating pod serves on, while Kubernetes removes it from the Service. */}}
{{- define "seqsvr.stopDelay" -}}5{{- end }}

{{/* Not empty if the cluster has the sleep action for hooks. The image has no sleep command. */}}
{{- define "seqsvr.hasSleepAction" -}}
{{ if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}true{{ end }}
{{- end }}

{{/*
A rolling update replaces the highest-numbered pod even while others are down, and
disruption budgets do not apply to it. So refuse an upgrade that could take the quorum.
*/}}
{{- define "seqsvr.checkUpgrade" -}}
{{- if and .Release.IsUpgrade (ne (toString .Values.updateStrategy) "OnDelete") }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- $members := min .spec.replicas $.Values.replicas }}
  {{- $down := list }}
  {{- /* The last pod is replaced first, so an upgrade can repair it. */}}
  {{- $checked := ternary $members (sub $members 1) (gt (int $.Values.replicas) (int .spec.replicas)) }}
  {{- range until (int $checked) }}
    {{- $name := printf "%s-%d" $.Release.Name . }}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace $name }}
    {{- $ready := false }}
    {{- range ($pod.status).conditions }}
      {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}{{ $ready = true }}{{ end }}
    {{- end }}
    {{- if not $ready }}{{ $down = append $down $name }}{{ end }}
  {{- end }}
  {{- if and $down (ge (len $down) (div (sub $members 1) 2)) }}
    {{- fail (printf "%s is not ready, so restarting another pod would take the quorum: repair it first, or set updateStrategy=OnDelete and delete the pods yourself, the unready ones first" (join ", " $down)) }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The values that a running release cannot change, because its Service would lose all pods at once. */}}
{{- define "seqsvr.checkTiers" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- if ne (hasKey (first .spec.template.spec.containers) "command") (not (empty ($.Values.pool).enabled)) }}
    {{- fail "pool.enabled cannot change while the release runs: follow \"Upgrade with a full stop\" in docs/operate/kubernetes.md" }}
  {{- end }}
{{- end }}
{{- if and (.Values.pool).enabled (lt (int .Values.initialReplicas) 3) }}
  {{- fail "pool.enabled needs an initialReplicas of 3 or 5, because a single separate store cannot start without data" }}
{{- end }}
{{- end }}

{{/* The settings that all pods of one kind share. */}}
{{- define "seqsvr.config" -}}
{{- if eq .Values.insecure (not (empty .Values.tls.secretName)) }}
  {{- fail "set either tls.secretName or insecure=true" }}
{{- end }}
{{- /* Helm reads each number in a file as a float, so the tags 1.0, 1 and 01 cannot be told apart. */}}
{{- if kindIs "float64" .Values.image.tag }}
  {{- fail "image.tag was read as a number, which can change it: put it in quotes, or use --set-string" }}
{{- end }}
{{- if lt (int .Values.replicas) (int .Values.initialReplicas) }}
  {{- fail "replicas is below initialReplicas, and bootstrap waits for all initial pods: set both for a single node" }}
{{- end }}
{{- with ((.Values.resources).limits).memory }}
  {{- $store := ternary 0 (max 256 (include "seqsvr.setting" (list $ "store_memory_mb" 0))) (not (empty $.member)) }}
  {{- $needed := add (include "seqsvr.besideStoreMB" $) $store }}
  {{- if lt (include "seqsvr.mebibytes" . | int64) $needed }}
    {{- fail (printf "%sresources.limits.memory is %v, but a pod with this arenaMB and %d MiB for the store needs at least %dMi: raise the limit, or lower arenaMB or store_memory_mb" (ternary "" "pool." (empty $.member)) . $store $needed) }}
  {{- end }}
{{- end }}
{{- $stop := include "seqsvr.stopDelay" . }}
{{- range $key, $default := dict "stop_timeout" "25s" "stop_linger" "0s" }}
  {{- $stop = add $stop (include "seqsvr.seconds" (include "seqsvr.setting" (list $ $key $default))) }}
{{- end }}
{{- if lt (int .Values.terminationGracePeriodSeconds) $stop }}
  {{- fail (printf "terminationGracePeriodSeconds is %v, but a stop can take %d s with this stop_timeout and stop_linger: raise it to %d" .Values.terminationGracePeriodSeconds $stop (add $stop 15)) }}
{{- end }}
{{- $own := list "node" "peers" "join" "advertise_host" "listen" "http" "redis" "data" "backup_dir" "arena_dir" "arena_max_mb" "tls_dir" "insecure" }}
{{- if (.Values.pool).enabled }}
  {{- $own = concat $own (list "bootstrap" "stores" "arena" "pool" "pool_domain" "pool_host") }}
  {{- range list "rpc" "raft" "admin" "redis" "http" }}{{ $own = concat $own (list (print . "_listen") (print . "_advertise")) }}{{ end }}
{{- end }}
{{- range $key := $own }}
  {{- if hasKey $.Values.config . }}{{ fail (printf "config.%s is set by the chart: see values.yaml" .) }}{{ end }}
  {{- range $.Values.extraEnv }}
    {{- if eq .name (print "SEQ_" (upper $key)) }}{{ fail (printf "extraEnv: %s overrides a setting of the chart: see values.yaml" .name) }}{{ end }}
  {{- end }}
{{- end }}
{{- $config := merge (dict "log_format" "json") (ternary (dict "insecure" true) (dict "tls_dir" "/etc/seqsvr-tls") .Values.insecure) }}
{{- if include "seqsvr.hasAlloc" . }}
  {{- $_ := set $config "arena_max_mb" (int .Values.arenaMB) }}
  {{- if not (include "seqsvr.hasSleepAction" .) }}{{ $_ := set $config "stop_linger" (print (include "seqsvr.stopDelay" .) "s") }}{{ end }}
{{- end }}
{{- /* An old release's values may have found_closed, which the server refuses. --reuse-values cannot unset it. */}}
{{- $given := omit .Values.config "found_closed" }}
{{- if .member }}
  {{- $stores := list }}
  {{- range until (int .Values.initialReplicas) }}
    {{- $stores = append $stores (printf "%s-%d.%s:7110" $.Release.Name . (include "seqsvr.domain" $)) }}
  {{- end }}
  {{- $config = merge $config (dict "pool" (printf "%s.%s.svc" .Release.Name .Release.Namespace) "stores" $stores "admin_on_rpc" true) }}
  {{- $config = merge $config (dict "rpc_listen" ":7100" "admin_listen" ":7130" "redis_listen" ":7379" "http_listen" ":7180") }}
  {{- /* Only a certificate needs a name, so without TLS a member advertises its IP address. */}}
  {{- with .Values.pool.domain | default (ternary "" (print .Release.Namespace ".pod") .Values.insecure) }}
    {{- $_ := set $config "pool_domain" . }}
  {{- end }}
{{- else }}
  {{- $config = merge $config (dict "data" "/var/lib/seqsvr/data/node" "backup_dir" "/var/lib/seqsvr/backups/node") }}
  {{- if not .Values.insecure }}{{ $_ := set $config "initial_admin" "admin" }}{{ end }}
  {{- /* 0 asks for the default, and the server's own default could exceed what the limit leaves. */}}
  {{- if has (include "seqsvr.setting" (list $ "store_memory_mb" "")) (list "" "0") }}
    {{- $given = omit $given "store_memory_mb" }}
    {{- with include "seqsvr.storeMemoryMB" . }}{{ $_ := set $config "store_memory_mb" (int .) }}{{ end }}
  {{- end }}
  {{- with .Values.backupURL }}
    {{- if include "seqsvr.setting" (list $ "backup_url" "") }}{{ fail "backup_url is also set in config or extraEnv: keep one" }}{{ end }}
    {{- $_ := set $config "backup_url" . }}
  {{- end }}
  {{- with .Values.spaces }}
    {{- if include "seqsvr.setting" (list $ "spaces" "") }}{{ fail "spaces is also set in config or extraEnv: keep one" }}{{ end }}
    {{- $_ := set $config "spaces" . }}
  {{- end }}
{{- end }}
{{- /* The server already accepts the Service's other names. */}}
{{- $hosts := prepend (.Values.config.http_allowed_hosts | default list) (printf "%s.%s" .Release.Name .Release.Namespace) }}
{{- mergeOverwrite $config $given (dict "http_allowed_hosts" $hosts) | toYaml }}
{{- end }}

{{- define "seqsvr.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "{{ .Release.Name }}{{ if .member }}-pool{{ end }}"
  labels: {{- include "seqsvr.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "seqsvr.selector" . | nindent 6 }}
{{- end }}
