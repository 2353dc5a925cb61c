{{- include "highwater.completeValues" . }}
{{- if and .Values.security.enabled (not .Values.security.passwordsSecret) }}
{{- $name := include "highwater.passwordsSecret" . }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
{{ include "highwater.metadata" (list . "broker" $name) }}
  # The volumes outlive the release, and their users with them.
  annotations: {helm.sh/resource-policy: keep}
data:
  {{- range list "admin" "connect" "sql" "metrics" }}
  {{ . }}: {{ dig "data" . (randAlphaNum 32 | b64enc) $existing | quote }}
  {{- end }}
{{- end }}
