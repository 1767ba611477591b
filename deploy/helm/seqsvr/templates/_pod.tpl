{{/* These are the parts that the nodes' pods share with each other, and with the pod of a recovery. */}}

{{- define "seqsvr.podSettings" -}}
automountServiceAccountToken: false
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
enableServiceLinks: false
terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
priorityClassName: {{ .Values.priorityClassName | quote }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext: {{ include "seqsvr.podSecurityContext" . }}
{{- end }}

{{- define "seqsvr.containerSettings" -}}
image: {{ include "seqsvr.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- with .Values.backupSecretName }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  {{- if not .member }}
  - {name: data, mountPath: /var/lib/seqsvr/data}
  - {name: backups, mountPath: /var/lib/seqsvr/backups}
  {{- end }}
  {{- if include "seqsvr.hasAlloc" . }}
  - {name: arena, mountPath: /dev/shm}
  {{- end }}
  - {name: tmp, mountPath: /tmp}
  - {name: config, mountPath: /etc/seqsvr, readOnly: true}
  {{- if .Values.tls.secretName }}
  - {name: tls, mountPath: /etc/seqsvr-tls, readOnly: true}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* All volumes but the claims. */}}
{{- define "seqsvr.volumes" -}}
{{- if include "seqsvr.hasAlloc" . -}}
# An emptyDir outlives a crashed container.
- name: arena
  emptyDir: {medium: Memory, sizeLimit: {{ add .Values.arenaMB 64 }}Mi}
{{ end -}}
- name: tmp
  emptyDir: {}
- name: config
  configMap: {name: "{{ .Release.Name }}{{ if .member }}-pool{{ end }}"}
{{- with .Values.tls.secretName }}
- name: tls
  secret:
    secretName: {{ quote . }}
    defaultMode: 0440
    {{- if $.member }}
    # The stores' keys stay out of the pool.
    items: [{key: ca.crt, path: ca.crt}, {key: pool.crt, path: pool.crt}, {key: pool.key, path: pool.key}]
    {{- end }}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The pod of a node: of the StatefulSet, or of the pool. */}}
{{- define "seqsvr.podTemplate" -}}
{{- $scheme := ternary "HTTP" "HTTPS" .Values.insecure }}
{{- $apart := dict "topologyKey" .Values.antiAffinity.topologyKey "labelSelector" (dict "matchLabels" (include "seqsvr.selector" . | fromYaml)) }}
{{- $hasAlloc := include "seqsvr.hasAlloc" . }}
{{- $labels := include "seqsvr.labels" . | fromYaml }}
{{- if $hasAlloc }}{{ $labels = merge $labels (include "seqsvr.clusterSelector" . | fromYaml) }}{{ end -}}
metadata:
  labels: {{ merge $labels (.Values.podLabels | default dict) | toJson }}
  annotations: {{ merge (dict "checksum/config" (include "seqsvr.config" . | sha256sum)) .Values.podAnnotations | toJson }}
spec:
  {{- include "seqsvr.podSettings" . | nindent 2 }}
  affinity:
    podAntiAffinity:
      {{- if .Values.antiAffinity.required }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - {{ toJson $apart }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm: {{ toJson $apart }}
      {{- end }}
  {{- $zones := .Values.zoneSpread | default "preferred" }}
  {{- if ne $zones "none" }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq $zones "required") }}
      {{- if eq $zones "required" }}
      # Otherwise two zones satisfy the constraint, and one of them holds a quorum.
      minDomains: 3
      {{- end }}
      labelSelector: {{ toJson $apart.labelSelector }}
  {{- end }}
  containers:
    - name: seqsvr
      {{- if .member }}
      command: [allocsvr]
      args: [--config, $(SEQ_CONFIG)]
      {{- else if $hasAlloc }}
      args: [run]
      {{- else }}
      command: [storesvr]
      args: [--config, $(SEQ_CONFIG)]
      {{- end }}
      env:
        {{- if .member }}
        - {name: SEQ_CONFIG, value: /etc/seqsvr/allocsvr.yaml}
        - name: SEQ_POOL_HOST
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        {{- else }}
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: SEQ_CONFIG
          value: /etc/seqsvr/$(POD_NAME).yaml
        {{- /* The server ignores these. They let "kubectl exec" run seqctl without flags. */}}
        {{- if or .Values.tls.secretName (not $hasAlloc) }}
        - {name: SEQ_SERVER, value: "localhost:{{ ternary 7110 7100 (empty $hasAlloc) }}"}
        {{- end }}
        {{- if .Values.tls.secretName }}
        - {name: SEQ_CA, value: /etc/seqsvr-tls/ca.crt}
        - {name: SEQ_CERT, value: /etc/seqsvr-tls/$(POD_NAME).crt}
        - {name: SEQ_KEY, value: /etc/seqsvr-tls/$(POD_NAME).key}
        {{- end }}
        {{- end }}
        {{- range .Values.extraEnv }}
        - {{ toJson . }}
        {{- end }}
      ports:
        - {name: http, containerPort: 7180}
        {{- if $hasAlloc }}
        - {name: client, containerPort: 7100}
        - {name: redis, containerPort: 7379}
        - {name: admin, containerPort: 7130}
        {{- end }}
        {{- if not .member }}
        - {name: store, containerPort: 7110}
        - {name: raft, containerPort: 7120}
        {{- end }}
      startupProbe:
        httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
        periodSeconds: 2
        failureThreshold: 900
      livenessProbe:
        httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 2
      {{- if include "seqsvr.hasSleepAction" . }}
      lifecycle:
        preStop:
          sleep: {seconds: {{ include "seqsvr.stopDelay" . }}}
      {{- end }}
      {{- include "seqsvr.containerSettings" . | nindent 6 }}
  volumes:
    {{- include "seqsvr.volumes" . | nindent 4 }}
{{- end }}
