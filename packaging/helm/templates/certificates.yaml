{{- /*
Generates the certificates that the values do not supply. Nodes have a CA of their own, so that no certificate of
Connect or SQL is accepted as a node's.
*/}}
{{- include "highwater.completeValues" . }}

{{- if and (ne .Values.nodeTls.mode "disabled") (not .Values.nodeTls.secret) }}
  {{- $hosts := list (print "*." (include "highwater.domain" (list . "broker"))) }}
  {{- include "highwater.authority" (list . "nodes-ca" (dict "nodes" $hosts)) }}
{{- end }}

{{- if and .Values.security.enabled (not .Values.security.tlsSecrets.broker) }}
  {{- $holders := dict }}
  {{- range $component := include "highwater.servers" . | fromJsonArray }}
    {{- /* Loopback is for `kubectl port-forward`. */}}
    {{- $hosts := concat (include "highwater.hosts" (list $ .) | fromJsonArray) (list "localhost" "127.0.0.1") }}
    {{- if ne $component "connect" }}
      {{- $hosts = append $hosts (print "*." (include "highwater.domain" (list $ .))) }}
    {{- end }}
    {{- if and (eq $component "broker") $.Values.external.enabled $.Values.external.host }}
      {{- range $id := until (int $.Values.replicas) }}
        {{- $hosts = append $hosts (replace "{id}" (toString $id) $.Values.external.host) }}
      {{- end }}
    {{- end }}
    {{- $_ := set $holders $component (uniq $hosts) }}
  {{- end }}
  {{- include "highwater.authority" (list . "ca" $holders) }}
{{- end }}

{{- /* (root, suffix of the name, each holder's hosts): a CA, which no pod mounts, and its certificates. */}}
{{- define "highwater.authority" }}
{{- $root := first . }}
{{- $name := printf "%s-%s" $root.Release.Name (index . 1) }}
{{- $authority := "" }}
{{- with (lookup "v1" "Secret" $root.Release.Namespace $name).data }}
  {{- $authority = buildCustomCert (get . "ca.crt") (get . "ca.key") }}
{{- else }}
  {{- $authority = genCA $name 18250 }}
{{- end }}
---
apiVersion: v1
kind: Secret
{{ include "highwater.metadata" (list $root "broker" $name) }}
  annotations: {helm.sh/resource-policy: keep}
data:
  ca.crt: {{ b64enc $authority.Cert }}
  ca.key: {{ b64enc $authority.Key }}
{{- if eq (index . 1) "ca" }}
---
# For clients, which should not read the Secret.
apiVersion: v1
kind: ConfigMap
{{ include "highwater.metadata" (list $root "broker" $name) }}
data:
  ca.crt: {{ quote $authority.Cert }}
{{- end }}
{{- range $holder, $hosts := last . }}
  {{- include "highwater.certificate" (dict "root" $root "authority" $authority "holder" $holder "hosts" $hosts) }}
{{- end }}
{{- end }}

{{- /* A certificate stays until its hosts or its CA change. */}}
{{- define "highwater.certificate" }}
{{- $commonName := printf "%s-%s" .root.Release.Name .holder }}
{{- $name := print $commonName "-tls" }}
{{- $checksum := print .authority.Cert .hosts | sha256sum }}
{{- $existing := lookup "v1" "Secret" .root.Release.Namespace $name }}
{{- $combined := dig "data" "tls-combined.pem" "" $existing }}
{{- if ne $checksum (dig "metadata" "annotations" "checksum/request" "" $existing) }}
  {{- $addresses := list }}
  {{- $names := list }}
  {{- range .hosts }}
    {{- if regexMatch "^[0-9.]+$|:" . }}
      {{- $addresses = append $addresses . }}
    {{- else }}
      {{- $names = append $names . }}
    {{- end }}
  {{- end }}
  {{- $issued := genSignedCert $commonName $addresses $names 3650 .authority }}
  {{- $combined = print $issued.Key $issued.Cert | b64enc }}
{{- end }}
---
apiVersion: v1
kind: Secret
{{ include "highwater.metadata" (list .root "broker" $name) }}
  annotations: {checksum/request: {{ quote $checksum }}}
data:
  tls-combined.pem: {{ $combined }}
  ca.crt: {{ b64enc .authority.Cert }}
{{- end }}
