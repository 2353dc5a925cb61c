{{- include "highwater.completeValues" . }}
{{- $broker := list . "broker" }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "highwater.metadata" (append $broker .Release.Name) }}
  # For the checks of the next upgrade.
  annotations:
    highwater/node-tls: {{ .Values.nodeTls.mode }}
    highwater/security: {{ .Values.security.enabled | default false | quote }}
spec:
  serviceName: {{ include "highwater.headlessService" $broker }}
  replicas: {{ .Values.replicas }}
  # No broker is ready before it has reached the others. Updates still go one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "highwater.labels" $broker | nindent 6 }}
  template:
    metadata: {{- include "highwater.podMetadata" $broker | nindent 6 }}
    spec:
      {{- include "highwater.pod" $broker | nindent 6 }}
      containers:
        - name: broker
          {{- include "highwater.container" $broker | nindent 10 }}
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
            {{- include "highwater.volumeMounts" $broker | nindent 12 }}
            {{- if ne .Values.nodeTls.mode "disabled" }}
            - {name: node-tls, mountPath: /etc/highwater/node-tls, readOnly: true}
            {{- end }}
            {{- if .Values.tieredStorage.secret }}
            - {name: bucket, mountPath: /etc/highwater/bucket, readOnly: true}
            {{- end }}
  volumeClaimTemplates: {{- include "highwater.volumeClaim" .Values.storage | nindent 4 }}
