{{- /*
The pods never create a cluster: on empty volumes they bootstrap a closed one. This Job opens it, once.

The Job is no hook, because "helm install --wait" runs its later hooks only when the pods are ready. The
first upgrade deletes it, and a rollback to the first revision creates it again. It therefore cannot start
without a ConfigMap that only the installation creates, and that the second hook deletes before a rollback.
*/}}
{{- if include "seqsvr.isNewCluster" . }}
{{- $name := printf "%s-create" .Release.Name }}
{{- $container := dict "name" "create" "command" (list "seqctl" "reopen" "--new" "--yes" "--timeout" "5m") "envFrom" (list (dict "configMapRef" (dict "name" $name))) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation
data:
  SEQ_SERVER: {{ include "seqsvr.servers" . | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  annotations:
    helm.sh/hook: pre-rollback,post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
spec:
  activeDeadlineSeconds: 3600
  backoffLimit: 10
  template:
    metadata:
      labels: {{ include "seqsvr.seqctlLabels" . }}
    spec: {{- include "seqsvr.seqctlPod" (list . $container) | nindent 6 }}
{{- end }}
