{{- if (.Values.pool).enabled }}
{{- $pool := .Values.pool }}
{{- /* The shared templates get the pool's values in place of the stores'. */}}
{{- $values := omit .Values "backupSecretName" }}
{{- $_ := set $values "config" (merge (deepCopy $pool.config) (pick .Values.config "cluster" "log_level" "log_format")) }}
{{- $_ = set $values "resources" $pool.resources }}
{{- /* A member that cannot be placed well is better than none. */}}
{{- $_ = set $values "antiAffinity" (dict "required" false "topologyKey" .Values.antiAffinity.topologyKey) }}
{{- $_ = set $values "zoneSpread" (ternary "none" "preferred" (eq .Values.zoneSpread "none")) }}
{{- $member := dict "member" true "Values" $values "Release" .Release "Chart" .Chart "Capabilities" .Capabilities }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-pool
  labels: {{- include "seqsvr.labels" $member | nindent 4 }}
data:
  allocsvr.yaml: |
    {{- include "seqsvr.config" $member | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-pool
  labels: {{- include "seqsvr.labels" $member | nindent 4 }}
spec:
  {{- if not $pool.autoscaling.enabled }}
  replicas: {{ $pool.replicas }}
  {{- end }}
  # A member stops only once its successor can take its sections.
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 25%}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "seqsvr.selector" $member | nindent 6 }}
  template: {{- include "seqsvr.podTemplate" $member | nindent 4 }}
---
{{ include "seqsvr.disruptionBudget" $member }}
{{- with $pool.autoscaling }}
{{- if .enabled }}
{{- if gt (int .minReplicas) (int .maxReplicas) }}{{ fail "pool.autoscaling.minReplicas is above maxReplicas" }}{{ end }}
{{- $_ := required "pool.autoscaling needs pool.resources.requests.cpu" ($pool.resources.requests).cpu }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $.Release.Name }}-pool
  labels: {{- include "seqsvr.labels" $member | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $.Release.Name }}-pool}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .cpuPercent }}}
{{- end }}
{{- end }}
{{- end }}
