{{/* Completes .Values. Every template begins with it, since Helm promises no order. */}}
{{- define "highwater.completeValues" }}
{{- if not (kindIs "bool" .Values.security.enabled) }}
  {{- $_ := set .Values.security "enabled" (include "highwater.isSecuredByDefault" . | empty | not) }}
{{- end }}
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

{{/* (root): not empty if a release without security.enabled has security. An existing one stays as it is. */}}
{{- define "highwater.isSecuredByDefault" }}
{{- $namespace := .Release.Namespace }}
{{- $live := lookup "apps/v1" "StatefulSet" $namespace .Release.Name }}
{{- $hasVolume := lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" .Release.Name) }}
{{- $hasPasswords := or .Values.security.passwordsSecret (lookup "v1" "Secret" $namespace (include "highwater.passwordsSecret" .)) }}
{{- $isOwnChoice := or (ne .Values.clientProtocol "PLAINTEXT") .Values.external.allowInsecure .Values.ingress.allowInsecure }}
{{- if $live }}
  {{- if and $hasPasswords (dig "metadata" "annotations" "highwater/security" "" $live | eq "true") }}true{{ end }}
{{- else if $isOwnChoice }}
{{- else if $hasVolume }}
  {{- if $hasPasswords }}true{{ end }}
{{- else if hasKey (lookup "apps/v1" "StatefulSet" $namespace "") "items" }}true
{{- else }}
  {{- fail "without a cluster, the chart cannot tell a new release from an old one: set security.enabled to true or false" }}
{{- end }}
{{- end }}
