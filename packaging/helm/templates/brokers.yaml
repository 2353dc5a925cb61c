{{- include "highwater.completeValues" . }}
{{- $broker := list . "broker" }}
{{- $template := include "highwater.brokerPod" . }}
{{- include "highwater.checkUpdate" (list . "broker" .Values.replicas (sha256sum $template)) }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "highwater.metadata" (append $broker .Release.Name) }}
  # For the checks of the next upgrade.
  annotations:
    checksum/template: {{ sha256sum $template | quote }}
    highwater/node-tls: {{ .Values.nodeTls.mode }}
    highwater/security: {{ .Values.security.enabled | default false | quote }}
spec:
  serviceName: {{ include "highwater.headlessService" $broker }}
  replicas: {{ .Values.replicas }}
  # No broker is ready before it has reached the others. updates.yaml makes updates wait for all of them.
  podManagementPolicy: Parallel
  # The controller then retries a held update this soon after a pod is ready, and not only after its backoff.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "highwater.labels" $broker | nindent 6 }}
  template: {{- $template | nindent 4 }}
  volumeClaimTemplates: {{- include "highwater.volumeClaim" .Values.storage | nindent 4 }}

{{- define "highwater.brokerPod" }}
{{- $broker := list . "broker" -}}
metadata: {{- include "highwater.podMetadata" $broker | nindent 2 }}
spec:
  {{- include "highwater.pod" $broker | nindent 2 }}
  containers:
    - name: broker
      {{- include "highwater.container" $broker | nindent 6 }}
      args: [serve, --config=/run/highwater/server.properties]
      env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - name: POD_INDEX
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
        # The image's own data directory would take precedence over the file's.
        - {name: HIGHWATER_LOG_DIRS, value: {{ include "highwater.dataDirectory" . | replace "HIGHWATER_NODE_ID" "POD_INDEX" | quote }}}
        {{- if .Values.security.enabled }}
        # For `kubectl exec`.
        - {name: HIGHWATER_CLIENT_CONFIG, value: /run/highwater/admin.properties}
        {{- end }}
      ports:
        - {name: kafka, containerPort: 9092}
        - {name: nodes, containerPort: 9093}
        - {name: http, containerPort: 8081}
        - {name: metrics, containerPort: 9404}
        {{- if .Values.external.enabled }}
        - {name: external, containerPort: 9094}
        {{- end }}
      readinessProbe:
        httpGet: {path: /ready, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 6
      livenessProbe:
        httpGet: {path: /health, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      volumeMounts:
        {{- include "highwater.volumeMounts" $broker | nindent 8 }}
        {{- if ne .Values.nodeTls.mode "disabled" }}
        - {name: node-tls, mountPath: /etc/highwater/node-tls, readOnly: true}
        {{- end }}
        {{- if .Values.tieredStorage.secret }}
        - {name: bucket, mountPath: /etc/highwater/bucket, readOnly: true}
        {{- end }}
{{- end }}
