{{- if .Values.zoneLabel }}
{{- $role := printf "keelstate:%s:%s" .Release.Namespace .Release.Name }}
# Lets a pod read the labels of its machine.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "keelstate.serviceAccount" . }}, namespace: {{ quote .Release.Namespace }}}
{{- if not .Values.serviceAccountName }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "keelstate.serviceAccount" . }}
{{- end }}
{{- end }}
