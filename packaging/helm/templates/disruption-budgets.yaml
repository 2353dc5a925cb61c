{{- include "highwater.completeValues" . }}
{{- range include "highwater.servers" . | fromJsonArray }}
{{- $server := list $ . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "highwater.metadata" (append $server (include "highwater.name" $server)) }}
  {{- if and (ne . "connect") (include "highwater.hasAdmissionPolicy" $) }}
  # For updates.yaml.
  annotations: {highwater/replicas: {{ eq . "broker" | ternary $.Values.replicas $.Values.sql.replicas | int | quote }}}
  {{- end }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "highwater.labels" $server | nindent 6 }}
{{- end }}
