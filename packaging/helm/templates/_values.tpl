{{/* Completes .Values. Every template begins with it, since Helm promises no order. */}}
{{- define "highwater.completeValues" }}
{{- include "highwater.fill" (list .Values (.Files.Get "files/added-values.yaml" | fromYaml)) }}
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

{{/* (values, defaults): adds missing keys, but no removed request. Sprig's `merge` would also replace 0 and false. */}}
{{- define "highwater.fill" }}
{{- $values := first . }}
{{- range $key, $default := last . }}
  {{- if kindIs "invalid" (index $values $key) }}
    {{- $_ := set $values $key $default }}
  {{- else if and (kindIs "map" $default) (ne $key "resources") }}
    {{- include "highwater.fill" (list (get $values $key) $default) }}
  {{- end }}
{{- end }}
{{- end }}
