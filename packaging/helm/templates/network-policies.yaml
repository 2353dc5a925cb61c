{{- include "highwater.completeValues" . }}
{{- $policy := .Values.networkPolicy }}
{{- if $policy.enabled }}
{{- range $component := include "highwater.servers" . | fromJsonArray }}
{{- $server := list $ $component }}
{{- $http := include "highwater.httpPort" $server }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "highwater.metadata" (append $server (include "highwater.name" $server)) }}
spec:
  podSelector:
    matchLabels: {{- include "highwater.labels" $server | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- if eq $component "broker" }}
    - from: {{- include "highwater.peers" (list $ "broker") | indent 8 }}
      ports: [{port: 9093}]
    - from: {{- include "highwater.peers" (list $ "broker" "connect" "sql" "users") | indent 8 }}
      ports: [{port: 9092}, {port: 8081}]
    - from: {{ toJson $policy.clients }}
      ports: [{port: 9092}, {port: 8081}, {port: 9404}]
    {{- else }}
    # The console calls both services. A SQL server calls Connect and the other servers.
    - from: {{- include "highwater.peers" (list $ "broker" "sql") | indent 8 }}
      ports: [{port: {{ $http }}}]
    - from: {{ toJson $policy.clients }}
      ports: [{port: {{ $http }}}{{ if eq $component "sql" }}, {port: 5433}{{ end }}]
    {{- end }}
    {{- if and (eq $component "broker") $.Values.external.enabled }}
    - ports: [{port: 9094}]
      {{- with $.Values.external.sourceRanges }}
      from:
        {{- range . }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- /* A rule without peers would admit everybody. */}}
    {{- if and $policy.ingressControllers $.Values.ingress.enabled (get $.Values.ingress.hosts $component) }}
    - from: {{ toJson $policy.ingressControllers }}
      ports: [{port: {{ $http }}}]
    {{- end }}
    {{- if $policy.monitoring }}
    - from: {{ toJson $policy.monitoring }}
      ports: [{port: {{ eq $component "broker" | ternary 9404 $http }}}]
    {{- end }}
{{- end }}
{{- end }}

{{- /* (root, component...) */}}
{{- define "highwater.peers" }}
{{- range rest . }}
- podSelector:
    matchLabels: {{- include "highwater.labels" (list (first $) .) | nindent 6 }}
{{- end }}
{{- end }}
