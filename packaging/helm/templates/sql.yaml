{{- include "highwater.completeValues" . }}
{{- if .Values.sql.enabled }}
{{- $sql := list . "sql" }}
{{- $template := include "highwater.sqlPod" . }}
{{- include "highwater.checkUpdate" (list . "sql" .Values.sql.replicas (sha256sum $template)) }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "highwater.metadata" (append $sql (include "highwater.name" $sql)) }}
  annotations:
    checksum/template: {{ sha256sum $template | quote }}
spec:
  serviceName: {{ include "highwater.headlessService" $sql }}
  replicas: {{ .Values.sql.replicas }}
  podManagementPolicy: Parallel
  # As for the brokers.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "highwater.labels" $sql | nindent 6 }}
  template: {{- $template | nindent 4 }}
  volumeClaimTemplates: {{- include "highwater.volumeClaim" .Values.sql.storage | nindent 4 }}
{{- end }}

{{- define "highwater.sqlPod" }}
{{- $sql := list . "sql" -}}
metadata: {{- include "highwater.podMetadata" $sql | nindent 2 }}
spec:
  {{- include "highwater.pod" $sql | nindent 2 }}
  containers:
    - name: sql
      {{- include "highwater.container" $sql | nindent 6 }}
      args: [sql, serve, /run/highwater/server.properties]
      env: {{ .Values.sql.env | default list | toJson }}
      ports:
        - {name: http, containerPort: 8088}
        - {name: postgres, containerPort: 5433}
      # With /ready, one stalled query would take the server from everybody, also from whoever could terminate it.
      {{- include "highwater.serviceProbes" (list . "/healthcheck") | nindent 6 }}
      volumeMounts: {{- include "highwater.volumeMounts" $sql | nindent 8 }}
{{- end }}
