{{- include "seqsvr.checkUpgrade" . }}
{{- $scheme := ternary "HTTP" "HTTPS" .Values.insecure }}
{{- $apart := dict "topologyKey" .Values.antiAffinity.topologyKey "labelSelector" (dict "matchLabels" (include "seqsvr.selector" . | fromYaml)) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "seqsvr.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-nodes
  # No pod is ready without a quorum, so all must start together.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy | default "RollingUpdate" }}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "seqsvr.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "seqsvr.labels" . | fromYaml) (include "seqsvr.clusterSelector" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
      annotations: {{ merge (dict "checksum/config" (include "seqsvr.config" . | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      {{- include "seqsvr.podSettings" . | nindent 6 }}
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
          args: [run]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: SEQ_CONFIG
              value: /etc/seqsvr/$(POD_NAME).yaml
            {{- if .Values.tls.secretName }}
            {{- /* The server ignores these. They let "kubectl exec" run seqctl without flags. */}}
            - {name: SEQ_SERVER, value: "localhost:7100"}
            - {name: SEQ_CA, value: /etc/seqsvr-tls/ca.crt}
            - {name: SEQ_CERT, value: /etc/seqsvr-tls/$(POD_NAME).crt}
            - {name: SEQ_KEY, value: /etc/seqsvr-tls/$(POD_NAME).key}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7100}
            - {name: http, containerPort: 7180}
            - {name: redis, containerPort: 7379}
            - {name: store, containerPort: 7110}
            - {name: raft, containerPort: 7120}
            - {name: admin, containerPort: 7130}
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
          {{- include "seqsvr.containerSettings" . | nindent 10 }}
      volumes:
        {{- include "seqsvr.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    {{- range $name, $volume := .Values.persistence }}
    - metadata: {name: {{ $name }}}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $volume.size }}}
    {{- end }}
