{{/*
A component is broker, connect, sql, or users for the Job. A template about one takes the list (root, component).
Lists and maps are returned as JSON.
*/}}

{{- define "highwater.servers" }}
{{- list "broker" (and .Values.connect.enabled "connect") (and .Values.sql.enabled "sql") | compact | toJson }}
{{- end }}

{{- define "highwater.suffix" }}
{{- if ne (last .) "broker" }}-{{ last . }}{{ end }}
{{- end }}

{{- define "highwater.name" }}
{{- (first .).Release.Name }}{{ include "highwater.suffix" . }}
{{- end }}

{{/* The brokers' selector is immutable, so other pods must differ in one of its labels. */}}
{{- define "highwater.labels" -}}
app.kubernetes.io/name: highwater{{ include "highwater.suffix" . }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
{{- end }}

{{/* (root, component, name) */}}
{{- define "highwater.metadata" -}}
metadata:
  name: {{ last . | quote }}
  labels: {{- include "highwater.labels" (initial .) | nindent 4 }}
{{- end }}

{{/* The brokers' values are at the top. */}}
{{- define "highwater.valuesOf" }}
{{- $values := (first .).Values }}
{{- $brokers := pick $values "resources" "storage" "config" "configSecret" "secret" }}
{{- $job := dict "resources" (dict "requests" (dict "cpu" "100m" "memory" "128Mi") "limits" (dict "cpu" "1" "memory" "256Mi")) }}
{{- get (dict "broker" $brokers "connect" $values.connect "sql" $values.sql "users" $job) (last .) | toJson }}
{{- end }}

{{- define "highwater.headlessService" }}
{{- (first .).Release.Name }}-{{ get (dict "broker" "brokers" "sql" "sql-servers") (last .) }}
{{- end }}

{{/* What follows a pod's name in its DNS name. */}}
{{- define "highwater.domain" }}
{{- include "highwater.headlessService" . }}.{{ (first .).Release.Namespace }}.svc.{{ (first .).Values.clusterDomain }}
{{- end }}

{{- define "highwater.host" }}
{{- include "highwater.name" . }}.{{ (first .).Release.Namespace }}.svc
{{- end }}

{{/* The names that lead to any pod of a component. */}}
{{- define "highwater.hosts" }}
{{- $root := first . }}
{{- $host := include "highwater.host" . }}
{{- $hosts := list (include "highwater.name" .) (trimSuffix ".svc" $host) $host (print $host "." $root.Values.clusterDomain) }}
{{- if $root.Values.ingress.enabled }}
  {{- $hosts = append $hosts (get $root.Values.ingress.hosts (last .)) }}
{{- end }}
{{- if eq (last .) "broker" }}
  {{- $hosts = concat $hosts ($root.Values.http.allowedHosts | default list) }}
{{- end }}
{{- $hosts | compact | toJson }}
{{- end }}

{{/* An existing release keeps its families: network policies and firewalls may admit its clients by only one. */}}
{{- define "highwater.ipFamilyPolicy" }}
{{- $live := lookup "v1" "Service" .Release.Namespace .Release.Name }}
{{- .Values.ipFamilyPolicy | default (dig "spec" "ipFamilyPolicy" "PreferDualStack" $live) }}
{{- end }}

{{- define "highwater.scheme" }}
{{- hasSuffix "SSL" .Values.clientProtocol | ternary "https" "http" }}
{{- end }}

{{- define "highwater.httpPort" }}
{{- get (dict "broker" 8081 "connect" 8083 "sql" 8088) (last .) }}
{{- end }}

{{- define "highwater.url" }}
{{- include "highwater.scheme" (first .) }}://{{ include "highwater.host" . }}:{{ include "highwater.httpPort" . }}
{{- end }}

{{/* (root, port): the addresses of the first three brokers. */}}
{{- define "highwater.bootstrap" }}
{{- $root := first . }}
{{- $domain := include "highwater.domain" (list $root "broker") }}
{{- $nodes := list }}
{{- range $id := until (int (min 3 $root.Values.replicas)) }}
  {{- $nodes = append $nodes (printf "%s-%d.%s:%d" $root.Release.Name $id $domain (last $)) }}
{{- end }}
{{- join "," $nodes }}
{{- end }}

{{- define "highwater.tlsSecret" }}
{{- $server := last . | replace "users" "broker" }}
{{- get (first .).Values.security.tlsSecrets $server | default (printf "%s-%s-tls" (first .).Release.Name $server) }}
{{- end }}

{{- define "highwater.nodeTlsSecret" }}
{{- .Values.nodeTls.secret | default (print .Release.Name "-nodes-tls") }}
{{- end }}

{{- define "highwater.passwordsSecret" }}
{{- .Values.security.passwordsSecret | default (print .Release.Name "-passwords") }}
{{- end }}

{{/* The users that the Job creates. The brokers' own metrics need none. */}}
{{- define "highwater.serviceUsers" }}
{{- $users := include "highwater.servers" . | fromJsonArray | rest }}
{{- if and $users .Values.serviceMonitor.enabled }}
  {{- $users = append $users "metrics" }}
{{- end }}
{{- toJson $users }}
{{- end }}
