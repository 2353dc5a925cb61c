{{/* The configuration that the chart gives each component. files/configure.sh fills in the $(NAMES). */}}

{{- define "highwater.keys.broker" }}
{{- $broker := list . "broker" }}
{{- $protocol := .Values.clientProtocol }}
{{- $host := print "$(POD)." (include "highwater.domain" $broker) }}
{{- $listeners := list (print $protocol "://0.0.0.0:9092") "INTERNAL://0.0.0.0:9093" }}
{{- $advertised := list (printf "%s://%s:9092" $protocol $host) (printf "INTERNAL://%s:9093" $host) }}
{{- if .Values.external.enabled }}
  {{- $externalHost := .Values.external.host | default "$(NODE_HOST)" | replace "{id}" "$(HIGHWATER_NODE_ID)" }}
  {{- if contains ":" $externalHost }}
    {{- $externalHost = printf "[%s]" $externalHost }}
  {{- end }}
  {{- $externalPort := eq .Values.external.type "NodePort" | ternary "$(NODE_PORT)" "9094" }}
  {{- $listeners = append $listeners "EXTERNAL://0.0.0.0:9094" }}
  {{- $advertised = append $advertised (printf "EXTERNAL://%s:%s" $externalHost $externalPort) }}
http.security.listener.name: {{ $protocol }}
{{- end }}
node.id: $(HIGHWATER_NODE_ID)
log.dirs: {{ include "highwater.dataDirectory" . | quote }}
listeners: {{ join "," $listeners | quote }}
advertised.listeners: {{ join "," $advertised | quote }}
listener.security.protocol.map:
  - PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
  - INTERNAL:{{ eq .Values.nodeTls.mode "disabled" | ternary "PLAINTEXT" "SSL" }}
  {{- if .Values.external.enabled }}
  - EXTERNAL:{{ $protocol }}
  {{- end }}
controller.quorum.bootstrap.servers: {{ include "highwater.bootstrap" (list . 9093) | quote }}
unsafe.allow.unauthenticated.nodes: {{ ne .Values.nodeTls.mode "required" }}
metrics.listener: 0.0.0.0:9404
http.listeners: {{ ternary "0.0.0.0:8081" "" .Values.http.enabled | quote }}
http.allowed.hosts: {{ append (include "highwater.hosts" $broker | fromJsonArray) $host | join "," | quote }}
{{- range include "highwater.servers" . | fromJsonArray | rest }}
http.console.{{ . }}.url: {{ include "highwater.url" (list $ .) }}
{{- end }}
{{- with .Values.tieredStorage }}
  {{- range $key, $value := dict "url" .url "s3.endpoint" .endpoint "s3.region" .region }}
    {{- if $value }}
remote.storage.{{ $key }}: {{ quote $value }}
    {{- end }}
  {{- end }}
  {{- if .secret }}
remote.storage.s3.credentials.file: /etc/highwater/bucket/credentials
  {{- else if .serviceAccountName }}
remote.storage.s3.instance.credentials.enable: true
  {{- end }}
{{- end }}
{{- if ne .Values.nodeTls.mode "disabled" }}
listener.name.internal.ssl.keystore.location: /etc/highwater/node-tls/tls-combined.pem
listener.name.internal.ssl.truststore.location: /etc/highwater/node-tls/ca.crt
# The listener would otherwise inherit what `config` sets for clients.
listener.name.internal.ssl.principal.mapping.rules: DEFAULT
listener.name.internal.ssl.keystore.key: ""
listener.name.internal.ssl.keystore.certificate.chain: ""
listener.name.internal.ssl.truststore.certificates: ""
{{- end }}
{{- if .Values.security.enabled }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
ssl.keystore.location: /etc/highwater/tls/tls-combined.pem
http.console.truststore.location: /etc/highwater/tls/ca.crt
{{- end }}
{{- end }}

{{/* The volume itself belongs to root, and has lost+found. */}}
{{- define "highwater.dataDirectory" }}
{{- $config := .Values.config | default dict }}
{{- coalesce (get $config "log.dirs") (get $config "log.dir") "/var/lib/kafka/data/highwater" }}
{{- end }}

{{- define "highwater.keys.client" }}
bootstrap.servers: {{ include "highwater.bootstrap" (list . 9092) | quote }}
security.protocol: {{ .Values.clientProtocol }}
{{- if .Values.security.enabled }}
sasl.mechanism: SCRAM-SHA-512
ssl.truststore.location: /etc/highwater/tls/ca.crt
{{- end }}
{{- /* A service sends its password to the registry only over TLS. */}}
{{- if and .Values.http.enabled (ne .Values.clientProtocol "SASL_PLAINTEXT") }}
highwater.http.url: {{ include "highwater.url" (list . "broker") }}
{{- end }}
{{- end }}

{{/* (root, component): what Connect and SQL have in common. */}}
{{- define "highwater.keys.service" }}
{{- $root := first . }}
{{- include "highwater.keys.client" $root }}
listeners: {{ include "highwater.scheme" $root }}://0.0.0.0:{{ include "highwater.httpPort" . }}
{{- if $root.Values.security.enabled }}
listeners.https.ssl.keystore.location: /etc/highwater/tls/tls-combined.pem
{{- else if eq $root.Values.clientProtocol "PLAINTEXT" }}
unsafe.allow.unauthenticated.rest: true
{{- end }}
{{- end }}

{{- define "highwater.keys.connect" }}
{{- include "highwater.keys.service" (list . "connect") }}
group.id: connect
rest.advertised.host.name: $(POD)
http.allowed.hosts: {{ include "highwater.hosts" (list . "connect") }}
{{- end }}

{{- define "highwater.keys.sql" }}
{{- $sql := list . "sql" }}
{{- $host := print "$(POD)." (include "highwater.domain" $sql) }}
{{- include "highwater.keys.service" $sql }}
postgres.listener: 0.0.0.0:5433
http.allowed.hosts: {{ append (include "highwater.hosts" $sql | fromJsonArray) $host | toJson }}
ksql.advertised.listener: {{ include "highwater.scheme" . }}://{{ $host }}:8088
ksql.streams.state.dir: /var/lib/kafka/data/state
{{- if .Values.connect.enabled }}
ksql.connect.url: {{ include "highwater.url" (list . "connect") }}
{{- end }}
{{- end }}

{{/* (root, component): the chart's keys, and then those of `config`. The last line of a key holds. */}}
{{- define "highwater.serverProperties" }}
{{- $keys := include (print "highwater.keys." (last .)) (first .) | fromYaml }}
{{- include "highwater.properties" $keys }}
{{- if eq (last .) "broker" }}
  {{- include "highwater.brokerOverrides" (list (first .) $keys) }}
{{- else }}
  {{- include "highwater.properties" (include "highwater.valuesOf" . | fromJson).config }}
{{- end }}
{{- end }}

{{/* (root, the chart's keys) */}}
{{- define "highwater.brokerOverrides" }}
{{- $root := first . }}
{{- $config := $root.Values.config | default dict | deepCopy }}
{{- if ne $root.Values.nodeTls.mode "disabled" }}
  {{- $subject := $root.Values.nodeTls.subject | default (printf "CN=%s-nodes" $root.Release.Name) }}
  {{- $_ := list (get $config "super.users") (print "User:" $subject) | compact | join ";" | set $config "super.users" }}
{{- end }}
{{- /* Values have the syntax of a container's arguments, with the chart's keys as variables. */}}
{{- $text := include "highwater.properties" $config | replace "$$" "\\u0024" }}
{{- range $key, $value := last . }}
  {{- $text = replace (printf "$(HIGHWATER_%s)" (upper $key | replace "." "_")) (join "," $value) $text }}
{{- end }}
{{- $text }}
{{- end }}

{{/* A map as a properties file. */}}
{{- define "highwater.properties" }}
{{- range $key, $value := . }}
  {{- if kindIs "slice" $value }}
    {{- $value = join "," $value }}
  {{- else if not (or (kindIs "string" $value) (kindIs "invalid" $value)) }}
    {{- /* Helm reads a large number as a float, and would print it with an exponent. */}}
    {{- $value = toJson $value }}
  {{- end }}
  {{- if kindIs "string" $value }}
    {{- printf "%s=%s\n" $key (trim $value | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r") }}
  {{- end }}
{{- end }}
{{- end }}
