{{- if .Release.IsUpgrade }}
# With Parallel pod management, a rolling update stops a pod even while another is down.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-health-check
  annotations:
    helm.sh/hook: pre-upgrade
    # A failed job stays, for its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ include "keelstate.labels" (list . "health-check") }}
    spec:
      restartPolicy: Never
      {{- include "keelstate.keelctlPod" (list . (list "keelctl" "cluster" "status" (print "--wait=" (.Values.healthCheckWait | default "1m")))) | nindent 6 }}
{{- end }}
