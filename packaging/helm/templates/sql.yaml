{{- include "highwater.completeValues" . }}
{{- if .Values.sql.enabled }}
{{- $sql := list . "sql" }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "highwater.metadata" (append $sql (include "highwater.name" $sql)) }}
spec:
  serviceName: {{ include "highwater.headlessService" $sql }}
  replicas: {{ .Values.sql.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "highwater.labels" $sql | nindent 6 }}
  template:
    metadata: {{- include "highwater.podMetadata" $sql | nindent 6 }}
    spec:
      {{- include "highwater.pod" $sql | nindent 6 }}
      containers:
        - name: sql
          {{- include "highwater.container" $sql | nindent 10 }}
          args: [sql, serve, /run/highwater/server.properties]
          env: {{ .Values.sql.env | default list | toJson }}
          ports:
            - {name: http, containerPort: 8088}
            - {name: postgres, containerPort: 5433}
          # With /ready, one stalled query would take the server from everybody, also from whoever could terminate it.
          {{- include "highwater.serviceProbes" (list . "/healthcheck") | nindent 10 }}
          volumeMounts: {{- include "highwater.volumeMounts" $sql | nindent 12 }}
  volumeClaimTemplates: {{- include "highwater.volumeClaim" .Values.sql.storage | nindent 4 }}
{{- end }}
