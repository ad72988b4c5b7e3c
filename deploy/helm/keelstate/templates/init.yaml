{{- if or (eq .Values.init.when "always") (and (eq .Values.init.when "install") .Release.IsInstall) }}
{{- $nodes := list }}
{{- range $i := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $.Release.Name $i }}
{{- $nodes = append $nodes (printf "%s=%s.%s:%v" $pod $pod (include "keelstate.domain" $) $.Values.ports.raft) }}
{{- end }}
{{- $command := concat (list "keelctl" "cluster" "init" "--wait=10m" "--nodes" (join "," $nodes)) (toStrings .Values.init.args) }}
# Not a hook: `helm install --wait` runs hooks once the pods are ready, and they wait for this job.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-init-{{ .Release.Revision }}
spec:
  backoffLimit: 10
  template:
    metadata:
      labels: {{ include "keelstate.labels" (list . "init") }}
    spec:
      restartPolicy: Never
      {{- include "keelstate.keelctlPod" (list . $command) | nindent 6 }}
{{- end }}
