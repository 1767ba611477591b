{{/* These are the parts that a node's pod shares with the pod of its recovery. */}}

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
  - {name: data, mountPath: /var/lib/seqsvr/data}
  - {name: backups, mountPath: /var/lib/seqsvr/backups}
  - {name: arena, mountPath: /dev/shm}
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
# An emptyDir outlives a crashed container.
- name: arena
  emptyDir: {medium: Memory, sizeLimit: {{ add .Values.arenaMB 64 }}Mi}
- name: tmp
  emptyDir: {}
- name: config
  configMap: {name: {{ .Release.Name | quote }}}
{{- with .Values.tls.secretName }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}
