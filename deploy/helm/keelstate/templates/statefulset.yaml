{{- $labels := include "keelstate.labels" (list . "node") -}}
{{- $podsWithSecrets := include "keelstate.podsWithSecrets" . | fromJsonArray -}}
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
      serviceAccountName: {{ include "keelstate.serviceAccount" . }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- if .Values.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
      {{- end }}
      topologySpreadConstraints: {{ include "keelstate.spread" . }}
      {{- with .Values.zoneLabel }}
      initContainers:
        - name: zone
          {{- include "keelstate.container" $ | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              case $KUBERNETES_SERVICE_HOST in *:*) KUBERNETES_SERVICE_HOST="[$KUBERNETES_SERVICE_HOST]" ;; esac
              machine=$(curl -fsS --max-time 30 --noproxy '*' --cacert /etc/keelstate/api/ca.crt -H "Authorization: Bearer $(cat /etc/keelstate/api/token)" \
                "https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1/nodes/$MACHINE?pretty=true")
              zone=$(printf '%s\n' "$machine" | grep -m1 -F "\"$LABEL\": \"" | cut -d'"' -f4)
              [ -n "$zone" ] || { echo "the machine $MACHINE has no label $LABEL; add it, or change zoneLabel" >&2; exit 1; }
              echo "$zone" >/etc/keelstate/zone/name
          env:
            - {name: LABEL, value: {{ quote . }}}
            - {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          resources: {{ toJson $.Values.resources }}
          volumeMounts:
            - {name: api, mountPath: /etc/keelstate/api, readOnly: true}
            - {name: zone, mountPath: /etc/keelstate/zone}
      {{- end }}
      containers:
        - name: node
          {{- include "keelstate.container" . | nindent 10 }}
          {{- if or .Values.tls.nodesSecret .Values.zoneLabel }}
          # Links, not copies, so that the node sees changes of the secrets.
          command:
            - sh
            - -ec
            - |
              {{- if .Values.tls.nodesSecret }}
              ln -sf /etc/keelstate/secret/ca.crt /etc/keelstate/secret/gossip.key /etc/keelstate/secret/revoked.txt /etc/keelstate/certs/
              {{- if $podsWithSecrets }}
              ln -sf /etc/keelstate/pods/$(POD_NAME)/tls.crt /etc/keelstate/pods/$(POD_NAME)/tls.key /etc/keelstate/certs/
              [ -e /etc/keelstate/secret/ca.crt ] || ln -sf /etc/keelstate/pods/$(POD_NAME)/ca.crt /etc/keelstate/certs/
              {{- else }}
              ln -sf "/etc/keelstate/secret/$POD_NAME.crt" /etc/keelstate/certs/tls.crt
              ln -sf "/etc/keelstate/secret/$POD_NAME.key" /etc/keelstate/certs/tls.key
              {{- end }}
              {{- end }}
              {{- if .Values.zoneLabel }}
              read -r KEELSTATE_ZONE </etc/keelstate/zone/name
              export KEELSTATE_ZONE
              {{- end }}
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
            {{- if .Values.tls.nodesSecret }}
            - {name: secret, mountPath: /etc/keelstate/secret, readOnly: true}
            - {name: certs, mountPath: /etc/keelstate/certs}
            {{- end }}
            {{- range $i, $pod := $podsWithSecrets }}
            - {name: tls-{{ $i }}, mountPath: /etc/keelstate/pods/{{ $pod }}, readOnly: true}
            {{- end }}
            {{- if .Values.zoneLabel }}
            - {name: zone, mountPath: /etc/keelstate/zone, readOnly: true}
            {{- end }}
      {{- if or .Values.tls.nodesSecret .Values.zoneLabel }}
      volumes:
        {{- with .Values.tls.nodesSecret }}
        - name: secret
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        - name: certs
          emptyDir: {}
        {{- end }}
        {{- range $i, $pod := $podsWithSecrets }}
        - name: tls-{{ $i }}
          secret: {secretName: {{ $pod }}-tls, defaultMode: 0440, optional: true}
        {{- end }}
        {{- if .Values.zoneLabel }}
        - name: zone
          emptyDir: {}
        - name: api
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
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
