{{- /*
A recovery adds a margin for good, so only a person may start one. Each node's one-off pod is therefore mere text in a
ConfigMap, which no value, hook or pipeline turns into a pod. docs/operate/recovery.md has the procedure.
*/}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-recover
  labels: {{- include "seqsvr.labels" . | nindent 4 }}
data:
  {{- range until (int .Values.replicas) }}
  {{- $pod := printf "%s-%d" $.Release.Name . }}
  {{ $pod }}: |
    apiVersion: v1
    kind: Pod
    metadata:
      name: {{ $.Release.Name }}-recover
      {{- /* Without the selector's labels, the pod stays out of the Services. */}}
      labels: {{ omit ($.Values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" "seqsvr/first-release" | toJson }}
      annotations: {{ toJson $.Values.podAnnotations }}
    spec:
      containers:
        - name: seqsvr
          {{- if ($.Values.pool).enabled }}
          command: [storesvr]
          args: [recover, --config, $(SEQ_CONFIG), --no-start]
          {{- else }}
          args: [recover, --no-start]
          {{- end }}
          env:
            - {name: SEQ_CONFIG, value: /etc/seqsvr/{{ $pod }}.yaml}
            {{- range $.Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- include "seqsvr.containerSettings" $ | nindent 10 }}
      restartPolicy: Never
      {{- include "seqsvr.podSettings" $ | nindent 6 }}
      volumes:
        {{- range $name, $_ := $.Values.persistence }}
        - {name: {{ $name }}, persistentVolumeClaim: {claimName: {{ $name }}-{{ $pod }}}}
        {{- end }}
        {{- include "seqsvr.volumes" $ | nindent 8 }}
  {{- end }}
