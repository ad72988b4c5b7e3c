{{- if .Values.adminPod }}
{{- $labels := include "keelstate.labels" (list . "admin") }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-admin
spec:
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      terminationGracePeriodSeconds: 1
      {{- include "keelstate.keelctlPod" (list . (list "sleep" "infinity")) | nindent 6 }}
{{- end }}
