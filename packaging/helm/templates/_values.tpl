{{/* Completes .Values. Every template begins with it, since Helm promises no order. */}}
{{- define "highwater.completeValues" }}
{{- if .Values.security.enabled }}
  {{- if not (has .Values.clientProtocol (list "PLAINTEXT" "SASL_SSL")) }}
    {{- fail "security.enabled means SASL_SSL: remove clientProtocol" }}
  {{- end }}
  {{- if eq .Values.nodeTls.mode "permissive" }}
    {{- fail "security.enabled needs TLS between all nodes: set nodeTls.mode=required" }}
  {{- end }}
  {{- $_ := set .Values "clientProtocol" "SASL_SSL" }}
  {{- $_ := set .Values.nodeTls "mode" "required" }}
{{- end }}
{{- end }}
