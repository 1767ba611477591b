{{- /* "helm test" runs this pod, with the first node's certificate. The status takes no number. */}}
{{- $servers := list }}
{{- range until (int .Values.replicas) }}
  {{- $servers = append $servers (printf "%s-%d.%s:%d" $.Release.Name . (include "seqsvr.domain" $) (ternary 7100 7110 (empty ($.Values.pool).enabled))) }}
{{- end }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  {{- /* Without the selector's labels, the pod stays out of the Services. */}}
  labels: {{ omit (.Values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" "seqsvr/first-release" | toJson }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
  nodeSelector: {{ toJson .Values.nodeSelector }}
  tolerations: {{ toJson .Values.tolerations }}
  securityContext: {{ include "seqsvr.podSecurityContext" . }}
  containers:
    - name: status
      image: {{ include "seqsvr.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [seqctl, status, --check, --timeout, 30s, --server, {{ join "," $servers | quote }}]
      resources:
        requests: {cpu: 10m, memory: 64Mi}
        limits: {memory: 256Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      {{- if .Values.tls.secretName }}
      env:
        - {name: SEQ_CA, value: /etc/seqsvr-tls/ca.crt}
        - {name: SEQ_CERT, value: /etc/seqsvr-tls/{{ .Release.Name }}-0.crt}
        - {name: SEQ_KEY, value: /etc/seqsvr-tls/{{ .Release.Name }}-0.key}
      volumeMounts:
        - {name: tls, mountPath: /etc/seqsvr-tls, readOnly: true}
  volumes:
    - name: tls
      secret: {secretName: {{ quote .Values.tls.secretName }}, defaultMode: 0440}
      {{- end }}
