{{- $domain := include "highwater.domain" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-brokers
  replicas: {{ .Values.replicas }}
  # No broker is ready before it has reached the others. Updates still go one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "highwater.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "highwater.labels" . | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      # A Service named highwater or kafka would add variables that look like settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 45
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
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
                  matchLabels: {{- include "highwater.labels" . | nindent 20 }}
      containers:
        - name: broker
          image: {{ .Values.image | quote }}
          args:
            - serve
            {{- range $key, $value := .Values.config }}
            {{- /* Helm reads a large number as a float, and would print it with an exponent. */}}
            - {{ printf "--set=%s=%s" $key (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
            {{- end }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: HIGHWATER_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # The volume itself belongs to root, and has lost+found.
            - {name: HIGHWATER_LOG_DIRS, value: /var/lib/kafka/data/highwater}
            - {name: HIGHWATER_LISTENERS, value: "{{ .Values.clientProtocol }}://0.0.0.0:9092,INTERNAL://0.0.0.0:9093"}
            - name: HIGHWATER_ADVERTISED_LISTENERS
              value: "{{ .Values.clientProtocol }}://$(POD).{{ $domain }}:9092,INTERNAL://$(POD).{{ $domain }}:9093"
            - {name: HIGHWATER_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, value: {{ include "highwater.bootstrap" . | quote }}}
            - {name: HIGHWATER_UNSAFE_ALLOW_UNAUTHENTICATED_NODES, value: "true"}
            - {name: HIGHWATER_METRICS_LISTENER, value: "0.0.0.0:9404"}
            - {name: HIGHWATER_HTTP_LISTENERS, value: {{ ternary "0.0.0.0:8081" "" .Values.http.enabled | quote }}}
            - {name: HIGHWATER_HTTP_ALLOWED_HOSTS, value: {{ include "highwater.hosts" . | quote }}}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: nodes, containerPort: 9093}
            - {name: http, containerPort: 8081}
            - {name: metrics, containerPort: 9404}
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 6
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            {{- if .Values.secret }}
            - {name: secrets, mountPath: /etc/kafka/secrets, readOnly: true}
      volumes:
        - {name: secrets, secret: {secretName: {{ .Values.secret | quote }}, defaultMode: 0440}}
            {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size | quote }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "highwater.labels" . | nindent 6 }}
