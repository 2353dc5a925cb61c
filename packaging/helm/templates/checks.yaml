{{- /* Rejects values that would expose or break a cluster. values.schema.json checks each value by itself. */}}
{{- include "highwater.completeValues" . }}
{{- $config := .Values.config | default dict }}
{{- $protocol := .Values.clientProtocol }}
{{- $servers := include "highwater.servers" . | fromJsonArray }}
{{- $mode := .Values.nodeTls.mode }}
{{- $security := .Values.security }}

{{- /* `config` takes precedence, and could silently undo what a value asks for. */}}
{{- $owners := dict }}
{{- if ne $mode "disabled" }}
  {{- range list "listener.security.protocol.map" "unsafe.allow.unauthenticated.nodes" "inter.broker.listener.name" "controller.listener.names" }}
    {{- $_ := set $owners . "nodeTls" }}
  {{- end }}
{{- end }}
{{- if .Values.external.enabled }}
  {{- range list "listeners" "advertised.listeners" "listener.security.protocol.map" }}
    {{- $_ := set $owners . "external" }}
  {{- end }}
{{- end }}
{{- if $security.enabled }}
  {{- range list "listeners" "authorizer.class.name" }}
    {{- $_ := set $owners . "security" }}
  {{- end }}
{{- end }}
{{- if .Values.tieredStorage.url }}
  {{- $_ := set $owners "remote.storage.url" "tieredStorage" }}
{{- end }}
{{- range $key, $owner := $owners }}
  {{- if not (kindIs "invalid" (index $config $key)) }}
    {{- fail (printf "remove %s from config: it conflicts with the value %s" $key $owner) }}
  {{- end }}
{{- end }}

{{- if ne (empty .Values.nodeTls.secret) (empty .Values.nodeTls.subject) }}
  {{- fail "set nodeTls.secret and nodeTls.subject together" }}
{{- end }}
{{- range $servers }}
  {{- if ne (empty (get $security.tlsSecrets .)) (empty $security.tlsSecrets.broker) }}
    {{- fail (printf "set security.tlsSecrets for all of %s, or for none" (join ", " $servers)) }}
  {{- end }}
{{- end }}

{{- with .Values.tieredStorage }}
  {{- if and (not .url) (values . | compact) }}
    {{- fail "tieredStorage names no bucket: set tieredStorage.url" }}
  {{- end }}
  {{- if and .url (eq (empty .secret) (empty .serviceAccountName)) }}
    {{- fail "the bucket needs one source of credentials: set either tieredStorage.secret or tieredStorage.serviceAccountName" }}
  {{- end }}
{{- end }}

{{- with and .Values.external.enabled .Values.external }}
  {{- $clientAuth := dig "listener.name.external.ssl.client.auth" (get $config "ssl.client.auth") $config | toString }}
  {{- if not (or .allowInsecure (eq $protocol "SASL_SSL") (and (eq $protocol "SSL") (eq $clientAuth "required"))) }}
    {{- fail "the external listener would lack authentication or TLS: set security.enabled, or external.allowInsecure" }}
  {{- end }}
  {{- if and (eq .type "LoadBalancer") (not (contains "{id}" (.host | default ""))) }}
    {{- fail "each broker has a load balancer of its own: set external.host to a name such as kafka-{id}.example.com" }}
  {{- end }}
  {{- if and (not .host) $security.enabled (not $security.tlsSecrets.broker) }}
    {{- fail "the brokers' certificate needs the name that clients use: set external.host" }}
  {{- end }}
  {{- if and (eq .type "NodePort") .sourceRanges (or .host (not $.Values.networkPolicy.enabled)) }}
    {{- fail "with NodePort, external.sourceRanges works only with networkPolicy and without external.host: use a firewall" }}
  {{- end }}
{{- end }}

{{- with and .Values.ingress.enabled .Values.ingress }}
  {{- if not (or .allowInsecure (and (hasPrefix "SASL_" $protocol) .tlsSecret)) }}
    {{- fail "the Ingress would lack authentication or TLS: set security.enabled and ingress.tlsSecret, or ingress.allowInsecure" }}
  {{- end }}
  {{- if not (values .hosts | compact) }}
    {{- fail "the Ingress has no host: set ingress.hosts.broker" }}
  {{- end }}
  {{- range $component, $host := .hosts }}
    {{- $switch := replace "broker" "http" $component }}
    {{- if and $host (not (get $.Values $switch).enabled) }}
      {{- fail (printf "ingress.hosts.%s needs %s.enabled" $component $switch) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Empty at the first installation, and in `helm template`. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- $before := dig "metadata" "annotations" "highwater/node-tls" "disabled" . }}
  {{- $wasSecured := dig "metadata" "annotations" "highwater/security" "" . | eq "true" }}
  {{- if and $wasSecured (not $security.enabled) (ne $protocol "SASL_SSL") (not (get $config "unsafe.allow.security.downgrade")) }}
    {{- fail "the release has security.enabled, and these values do not: pass its values again, or --reuse-values" }}
  {{- end }}
  {{- if and (ne $before $mode) (not (has "permissive" (list $before $mode))) }}
    {{- fail (printf "brokers with nodeTls.mode %s cannot reach those with %s: upgrade with nodeTls.mode=permissive first" $mode $before) }}
  {{- end }}
  {{- $isRolledOut := and (eq (int .status.observedGeneration) (int .metadata.generation)) (eq (int .status.updatedReplicas) (int .spec.replicas)) }}
  {{- if and (eq $before "permissive") (ne $mode $before) (not $isRolledOut) }}
    {{- fail "not all brokers have nodeTls.mode=permissive yet: wait for `kubectl rollout status`, or run `helm rollback`" }}
  {{- end }}
  {{- $hasAdministrator := and $security.passwordsSecret (get $config "super.users" | toString | splitList ";" | has "User:admin") }}
  {{- if and $security.enabled (not $wasSecured) (not $hasAdministrator) }}
    {{- fail "an existing cluster gets no new administrator: create the user admin, put its password into security.passwordsSecret, and add User:admin to super.users in config" }}
  {{- end }}
{{- end }}
