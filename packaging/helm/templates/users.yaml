{{- /*
The Job is no hook: `helm install --wait` runs hooks once all pods are ready, and Connect and SQL are not ready without
their users. A Job is immutable, so each revision has one with a new name.
*/}}
{{- include "highwater.completeValues" . }}
{{- if and .Values.security.enabled (include "highwater.serviceUsers" . | fromJsonArray) }}
{{- $template := include "highwater.usersPod" . }}
{{- $checksum := print .Release.Revision $template (.Files.Get "files/create-users.sh") | sha256sum | trunc 8 }}
apiVersion: batch/v1
kind: Job
{{ include "highwater.metadata" (list . "users" (printf "%s-users-%s" (trunc 48 .Release.Name) $checksum)) }}
spec:
  activeDeadlineSeconds: 3600
  backoffLimit: 20
  template: {{- $template | nindent 4 }}
{{- end }}

{{- define "highwater.usersPod" }}
{{- $users := list . "users" }}
{{- $connect := .Values.connect.config | default dict }}
{{- $group := get $connect "group.id" | default "connect" }}
{{- $topics := list }}
{{- range $kind, $suffix := dict "config" "configs" "offset" "offsets" "status" "status" }}
  {{- $topics = append $topics (get $connect (print $kind ".storage.topic") | default (print $group "-" $suffix)) }}
{{- end -}}
metadata:
  labels: {{- include "highwater.labels" $users | nindent 4 }}
spec:
  {{- include "highwater.pod" $users | nindent 2 }}
  restartPolicy: OnFailure
  containers:
    - name: users
      {{- include "highwater.container" $users | nindent 6 }}
      command: [sh, /etc/highwater/scripts/create-users.sh]
      args: {{ include "highwater.serviceUsers" . }}
      env:
        - {name: HIGHWATER_CLIENT_CONFIG, value: /run/highwater/admin.properties}
        - {name: RELEASE, value: {{ quote .Release.Name }}}
        - {name: CONNECT_GROUP, value: {{ quote $group }}}
        - {name: CONNECT_TOPICS, value: {{ join " " $topics | quote }}}
        - {name: CONNECT_PREFIXES, value: {{ join " " .Values.connect.topicPrefixes | quote }}}
        - {name: SQL_SERVICE_ID, value: {{ get (.Values.sql.config | default dict) "ksql.service.id" | default "default_" | quote }}}
        - {name: SQL_PREFIXES, value: {{ join " " .Values.sql.topicPrefixes | quote }}}
      volumeMounts:
        {{- include "highwater.volumeMounts" $users | nindent 8 }}
        - {name: scripts, mountPath: /etc/highwater/scripts, readOnly: true}
        - {name: passwords, mountPath: /etc/highwater/passwords, readOnly: true}
{{- end }}
