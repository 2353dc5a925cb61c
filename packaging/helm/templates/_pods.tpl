{{/* The parts that all pods share. Each template takes (root, component). */}}

{{/* A change of the checksum restarts the pods. */}}
{{- define "highwater.podMetadata" -}}
labels: {{- include "highwater.labels" . | nindent 2 }}
annotations:
  checksum/config: {{ include "highwater.serverProperties" . | sha256sum | quote }}
  kubectl.kubernetes.io/default-container: {{ last . }}
{{- end }}

{{- define "highwater.pod" }}
{{- $values := (first .).Values -}}
automountServiceAccountToken: false
# A Service named highwater or kafka would add variables that look like settings.
enableServiceLinks: false
terminationGracePeriodSeconds: 45
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
{{- if and (eq (last .) "broker") $values.tieredStorage.serviceAccountName }}
serviceAccountName: {{ quote $values.tieredStorage.serviceAccountName }}
{{- else if and (eq (last .) "broker") $values.racks.enabled }}
serviceAccountName: {{ (first .).Release.Name }}-brokers
{{- else }}
# Without the field, Kubernetes would keep the account of an earlier revision.
serviceAccountName: {{ (include "highwater.valuesOf" . | fromJson).serviceAccountName | default "default" | quote }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "highwater.labels" . | nindent 14 }}
{{- if $values.racks.enabled }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: {{ quote $values.racks.topologyKey }}
    whenUnsatisfiable: {{ eq (last .) "broker" | ternary $values.racks.whenUnsatisfiable "ScheduleAnyway" }}
    labelSelector:
      matchLabels: {{- include "highwater.labels" . | nindent 8 }}
{{- end }}
initContainers:
  - {{ include "highwater.initContainer" . | indent 4 | trim }}
volumes: {{- include "highwater.volumes" . | nindent 2 }}
{{- end }}

{{- define "highwater.container" -}}
image: {{ (first .).Values.image | quote }}
resources: {{ (include "highwater.valuesOf" . | fromJson).resources | toJson }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "highwater.initContainer" }}
{{- $values := (first .).Values }}
{{- $isBroker := eq (last .) "broker" -}}
name: configure
{{ include "highwater.container" . }}
command: [sh, /etc/highwater/scripts/configure.sh, {{ last . }}]
env:
  - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
  - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
  {{- if $isBroker }}
  - name: HIGHWATER_NODE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - {name: DATA, value: {{ include "highwater.dataDirectory" (first .) | quote }}}
  - {name: FIRST_NODE_PORT, value: {{ int $values.external.firstNodePort | quote }}}
  - {name: MILLICORES, valueFrom: {{ include "highwater.brokerResource" (list $values.resources "cpu" "1m") }}}
  - {name: MEMORY_MIB, valueFrom: {{ include "highwater.brokerResource" (list $values.resources "memory" "1Mi") }}}
  {{- end }}
  {{- if and $isBroker $values.racks.enabled }}
  - {name: RACK_LABEL, value: {{ quote $values.racks.topologyKey }}}
  {{- end }}
  {{- if and $values.security.enabled (has (last .) (list "connect" "sql")) }}
  - {name: SERVICE_USER, value: {{ include "highwater.name" . }}}
  {{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/kafka/data}
  - {name: run, mountPath: /run/highwater}
  - {name: scripts, mountPath: /etc/highwater/scripts, readOnly: true}
  - {name: config, mountPath: /etc/highwater/config, readOnly: true}
  {{- if (include "highwater.valuesOf" . | fromJson).configSecret }}
  - {name: secret-config, mountPath: /etc/highwater/secret-config, readOnly: true}
  {{- end }}
  {{- if $values.security.enabled }}
  - {name: passwords, mountPath: /etc/highwater/passwords, readOnly: true}
  {{- end }}
  {{- if and $isBroker $values.racks.enabled }}
  - {name: api, mountPath: /etc/highwater/api, readOnly: true}
  {{- end }}
{{- end }}

{{/* (resources, name, unit): the limit, or else the request. Without both, the limit is what the node can allocate. */}}
{{- define "highwater.brokerResource" }}
{{- $resources := first . | default dict }}
{{- $name := index . 1 }}
{{- $hasLimit := get ($resources.limits | default dict) $name }}
{{- $hasRequest := get ($resources.requests | default dict) $name }}
{{- $kind := and $hasRequest (not $hasLimit) | empty | ternary "limits" "requests" }}
{{- dict "resourceFieldRef" (dict "containerName" "broker" "resource" (print $kind "." $name) "divisor" (last .)) | toJson }}
{{- end }}

{{/* Those of the main container. Certificates are not copied, so that a renewed one needs no restart. */}}
{{- define "highwater.volumeMounts" }}
{{- $own := include "highwater.valuesOf" . | fromJson -}}
- {name: data, mountPath: /var/lib/kafka/data}
- {name: run, mountPath: /run/highwater, readOnly: true}
{{- if (first .).Values.security.enabled }}
- {name: tls, mountPath: /etc/highwater/tls, readOnly: true}
{{- end }}
{{- if $own.secret }}
- {name: secrets, mountPath: /etc/kafka/secrets, readOnly: true}
{{- end }}
{{- range $own.volumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "highwater.volumes" }}
{{- $root := first . }}
{{- $component := last . }}
{{- $own := include "highwater.valuesOf" . | fromJson -}}
- {name: run, emptyDir: {medium: Memory, sizeLimit: 8Mi}}
- {name: scripts, configMap: {name: {{ $root.Release.Name }}-scripts}}
{{- if not $own.storage }}
- {name: data, emptyDir: {}}
{{- end }}
{{- if eq $component "users" }}
  {{- $users := include "highwater.serviceUsers" $root | fromJsonArray }}
  {{- include "highwater.secretVolume" (list "config" (print $root.Release.Name "-broker-properties") "client.properties") }}
  {{- include "highwater.secretVolume" (list "tls" (include "highwater.tlsSecret" .) "ca.crt") }}
  {{- include "highwater.secretVolume" (concat (list "passwords" (include "highwater.passwordsSecret" $root) "admin") $users) }}
{{- else }}
  {{- include "highwater.secretVolume" (list "config" (printf "%s-%s-properties" $root.Release.Name $component)) }}
  {{- if $root.Values.security.enabled }}
    {{- $user := replace "broker" "admin" $component }}
    {{- include "highwater.secretVolume" (list "tls" (include "highwater.tlsSecret" .) "tls-combined.pem" "ca.crt") }}
    {{- include "highwater.secretVolume" (list "passwords" (include "highwater.passwordsSecret" $root) $user) }}
  {{- end }}
{{- end }}
{{- with $own.configSecret }}
  {{- include "highwater.secretVolume" (list "secret-config" .) }}
{{- end }}
{{- with $own.secret }}
  {{- include "highwater.secretVolume" (list "secrets" .) }}
{{- end }}
{{- if eq $component "broker" }}
  {{- include "highwater.brokerVolumes" $root }}
{{- end }}
{{- range $own.volumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* (root) */}}
{{- define "highwater.brokerVolumes" }}
{{- if ne .Values.nodeTls.mode "disabled" }}
  {{- include "highwater.secretVolume" (list "node-tls" (include "highwater.nodeTlsSecret" .) "tls-combined.pem" "ca.crt") }}
{{- end }}
{{- with .Values.tieredStorage.secret }}
  {{- include "highwater.secretVolume" (list "bucket" . "credentials") }}
{{- end }}
{{- if .Values.racks.enabled }}
- name: api
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 600}
      - configMap: {name: kube-root-ca.crt}
{{- end }}
{{- end }}

{{/* (volume, Secret, entry...): all entries unless some are named. */}}
{{- define "highwater.secretVolume" }}
- name: {{ first . }}
  secret:
    secretName: {{ index . 1 | quote }}
    defaultMode: 0440
    {{- with slice . 2 }}
    items:
      {{- range . }}
      - {key: {{ . }}, path: {{ . }}}
      {{- end }}
    {{- end }}
{{- end }}

{{/* (storage) */}}
{{- define "highwater.volumeClaim" -}}
- metadata: {name: data}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .className }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests: {storage: {{ .size | quote }}}
{{- end }}

{{/*
(root, path): the probes of Connect and SQL. Their HTTP probes fail while the brokers are down, which a restart would
not cure. With SSL their listeners ask for a client certificate, which the kubelet lacks.
*/}}
{{- define "highwater.serviceProbes" -}}
readinessProbe:
  {{- if eq (first .).Values.clientProtocol "SSL" }}
  tcpSocket: {port: http}
  {{- else }}
  httpGet: {path: {{ last . }}, port: http, scheme: {{ include "highwater.scheme" (first .) | upper }}}
  {{- end }}
  periodSeconds: 5
  timeoutSeconds: 5
livenessProbe:
  tcpSocket: {port: http}
  periodSeconds: 10
  failureThreshold: 12
{{- end }}
