{{/* Takes a list of the context and a component. */}}
{{- define "keelstate.labels" -}}
{{ dict "app.kubernetes.io/name" "keelstate" "app.kubernetes.io/instance" (first .).Release.Name "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{/* A pod's host name is POD.DOMAIN. */}}
{{- define "keelstate.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Takes the context and a port. Only three pods, so that scaling restarts none. */}}
{{- define "keelstate.seeds" -}}
{{- $root := first . }}
{{- range $i := until (min 3 $root.Values.replicas | int) }}
{{- if $i }},{{ end }}{{ $root.Release.Name }}-{{ $i }}.{{ include "keelstate.domain" $root }}:{{ last $ }}
{{- end }}
{{- end }}

{{- define "keelstate.memory" -}}
{{- $limit := dig "limits" "memory" "" .Values.resources | toString }}
{{- $mib := mulf (regexFind "^[0-9.]+" $limit) (hasSuffix "Gi" $limit | ternary 1024 1) | int }}
{{- if or (not (regexMatch "^[0-9.]+[MG]i$" $limit)) (lt $mib 1024) }}
{{- fail (printf "resources.limits.memory is %q; give at least 1Gi, in Mi or Gi" $limit) }}
{{- end }}
{{- div (mul (sub $mib 256) 3) 4 }}MiB
{{- end }}

{{- define "keelstate.storage" -}}
{{- $size := .Values.storage.size }}
{{- if not (regexMatch "^[0-9]+([.][0-9]+)?([KMGTPE]i|[kMGTPE])?$" $size) }}
{{- fail (printf "storage.size is %q; give a Kubernetes quantity such as 20Gi" $size) }}
{{- end }}
{{- quote $size }}
{{- end }}

{{/* A node's flags, as a YAML list. */}}
{{- define "keelstate.flags" -}}
{{- $flags := dict "node-id" "$(POD_NAME)" "data-dir" "/var/lib/keelstate/data" "memory" (include "keelstate.memory" .) }}
{{- $used := dict }}
{{- range $name, $port := .Values.ports }}
{{- with get $used (toString $port) }}
{{- fail (printf "ports.%s and ports.%s are both %v; give each its own port" . $name $port) }}
{{- end }}
{{- $_ := set $used (toString $port) $name }}
{{- $_ := set $flags (print $name "-addr") (print "0.0.0.0:" $port) }}
{{- end }}
{{- $_ := set $flags "advertise-host" (print "$(POD_NAME)." (include "keelstate.domain" .)) }}
{{- /* This address is resolved once, at a time when DNS may still have the pod's previous IP. */}}
{{- $_ = set $flags "advertise-gossip-addr" (print "$(POD_IP):" .Values.ports.gossip) }}
{{- $_ = set $flags "join" (include "keelstate.seeds" (list . .Values.ports.gossip)) }}
{{- $_ = set $flags "certs-dir" (and .Values.tls.nodesSecret "/etc/keelstate/certs") }}
{{- $_ = set $flags "object-store" .Values.objectStore.url }}
{{- $_ = set $flags "object-store-endpoint" .Values.objectStore.endpoint }}
{{- $_ = set $flags "object-store-region" .Values.objectStore.region }}
{{- range $name, $value := .Values.settings }}
{{- if not (regexMatch "^[a-z][a-z0-9-]*$" $name) }}
{{- fail (printf "settings.%s is not a setting; use a name from docs/config.md, in lower case with hyphens" $name) }}
{{- end }}
{{- if and (eq $name "checkpoint-interval") (regexMatch "[1-9]" (toString $value)) (not $.Values.objectStore.url) }}
{{- fail "settings.checkpoint-interval needs an object store; set objectStore.url" }}
{{- end }}
{{- if and (eq $name "zone") $.Values.zoneLabel }}
{{- fail "settings.zone would override zoneLabel; remove one" }}
{{- end }}
{{- if hasKey $flags $name }}
{{- fail (printf "settings.%s is set by the chart; remove it, and see resources, ports, tls and objectStore in values.yaml" $name) }}
{{- end }}
{{- $_ = set $flags $name (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- range $name, $value := $flags }}
{{- if $value }}
- {{ printf "--%s=%s" $name $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- define "keelstate.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 7401
  fsGroup: 7401
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "keelstate.container" -}}
image: {{ quote .Values.image }}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A pod that is set up for keelctl. Takes the context and a command. */}}
{{- define "keelstate.keelctlPod" -}}
{{- $root := first . }}
{{- $tls := $root.Values.tls }}
{{- if ne (empty $tls.nodesSecret) (empty $tls.adminSecret) }}
{{- fail "TLS needs both tls.nodesSecret and tls.adminSecret; set the missing one" }}
{{- end }}
{{- include "keelstate.pod" $root }}
containers:
  - name: keelctl
    {{- include "keelstate.container" $root | nindent 4 }}
    command: {{ toJson (last .) }}
    resources:
      requests: {cpu: 10m, memory: 64Mi}
    env:
      - name: KEELSTATE_ENDPOINTS
        value: {{ include "keelstate.seeds" (list $root $root.Values.ports.grpc) | quote }}
{{- with $tls.adminSecret }}
      - {name: KEELSTATE_CERTS_DIR, value: /etc/keelstate/admin}
    volumeMounts:
      - {name: admin, mountPath: /etc/keelstate/admin, readOnly: true}
volumes:
  - name: admin
    secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- define "keelstate.serviceAccount" -}}
{{ .Values.serviceAccountName | default (and .Values.zoneLabel .Release.Name) | default "" | quote }}
{{- end }}

{{/* The pods that have a secret of their own, as a JSON list. Not those of replicas, so that scaling restarts none. */}}
{{- define "keelstate.podsWithSecrets" -}}
{{- $pods := list }}
{{- if or .Values.tls.podSecrets .Values.tls.issuerRef }}
{{- $most := .Values.tls.maxPods | default 9 | int }}
{{- if not .Values.tls.nodesSecret }}
{{- fail "tls.podSecrets and tls.issuerRef need the gossip key; set tls.nodesSecret to a secret with gossip.key" }}
{{- else if gt (int .Values.replicas) $most }}
{{- fail (printf "replicas is above tls.maxPods, which is %d; raise it in an upgrade of its own, since that restarts the pods" $most) }}
{{- end }}
{{- range $i := until $most }}
{{- $pods = append $pods (printf "%s-%d" $.Release.Name $i) }}
{{- end }}
{{- end }}
{{- toJson $pods }}
{{- end }}

{{/* The given constraints with the nodes' selector, or else one over the zones, as a JSON list. */}}
{{- define "keelstate.spread" -}}
{{- $constraints := .Values.topologySpreadConstraints | default list }}
{{- if and .Values.zoneLabel (not $constraints) }}
{{- $constraints = list (dict "topologyKey" .Values.zoneLabel "maxSkew" 1 "whenUnsatisfiable" "DoNotSchedule") }}
{{- end }}
{{- $out := list }}
{{- range $constraints }}
{{- $selector := .labelSelector | default (dict "matchLabels" (include "keelstate.labels" (list $ "node") | fromJson)) }}
{{- $out = append $out (set (deepCopy .) "labelSelector" $selector) }}
{{- end }}
{{- toJson $out }}
{{- end }}
