{{- include "highwater.completeValues" . }}
{{- if .Values.connect.enabled }}
{{- $connect := list . "connect" }}
apiVersion: apps/v1
kind: Deployment
{{ include "highwater.metadata" (append $connect (include "highwater.name" $connect)) }}
spec:
  replicas: {{ .Values.connect.replicas }}
  selector:
    matchLabels: {{- include "highwater.labels" $connect | nindent 6 }}
  template:
    metadata: {{- include "highwater.podMetadata" $connect | nindent 6 }}
    spec:
      {{- include "highwater.pod" $connect | nindent 6 }}
      containers:
        - name: connect
          {{- include "highwater.container" $connect | nindent 10 }}
          args: [connect, run, /run/highwater/server.properties]
          env: {{ .Values.connect.env | default list | toJson }}
          ports:
            - {name: http, containerPort: 8083}
          {{- include "highwater.serviceProbes" (list . "/ready") | nindent 10 }}
          volumeMounts: {{- include "highwater.volumeMounts" $connect | nindent 12 }}
{{- end }}
