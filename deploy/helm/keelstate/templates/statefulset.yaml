{{- $labels := include "keelstate.labels" (list . "node") -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .Release.Name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.replicas }}
  # No node is ready without the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "keelstate.pod" . | nindent 6 }}
      serviceAccountName: {{ quote .Values.serviceAccountName }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- if .Values.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
      {{- end }}
      containers:
        - name: node
          {{- include "keelstate.container" . | nindent 10 }}
          {{- if .Values.tls.nodesSecret }}
          # Links, not copies, so that the node sees changes of the secret.
          command:
            - sh
            - -ec
            - |
              ln -sf /etc/keelstate/secret/ca.crt /etc/keelstate/secret/gossip.key /etc/keelstate/certs/
              ln -sf "/etc/keelstate/secret/$POD_NAME.crt" /etc/keelstate/certs/tls.crt
              ln -sf "/etc/keelstate/secret/$POD_NAME.key" /etc/keelstate/certs/tls.key
              exec keelstate-node "$@"
            - sh
          {{- else }}
          command: [keelstate-node]
          {{- end }}
          args:
            {{- include "keelstate.flags" . | trim | nindent 12 }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          {{- with .Values.objectStore.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            {{- range $name, $port := .Values.ports }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: gossip-udp, containerPort: {{ .Values.ports.gossip }}, protocol: UDP}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/keelstate}
      {{- with .Values.tls.nodesSecret }}
            - {name: secret, mountPath: /etc/keelstate/secret, readOnly: true}
            - {name: certs, mountPath: /etc/keelstate/certs}
      volumes:
        - name: secret
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        - name: certs
          emptyDir: {}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ include "keelstate.storage" . }}}
