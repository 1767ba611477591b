{{- /* "helm test" runs this pod. The status takes no number. */}}
{{- $command := list "seqctl" "status" "--check" "--timeout" "30s" "--server" (include "seqsvr.servers" .) }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  labels: {{ include "seqsvr.seqctlLabels" . }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec: {{- include "seqsvr.seqctlPod" (list . (dict "name" "status" "command" $command)) | nindent 2 }}
