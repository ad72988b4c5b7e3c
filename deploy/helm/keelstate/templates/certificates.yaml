{{- with .Values.tls.issuerRef }}
{{- $release := $.Release.Name }}
{{- $service := printf "%s.%s.svc" $release $.Release.Namespace }}
{{- $certificates := list (dict "secretName" $.Values.tls.adminSecret "commonName" (print $release "-admin") "uris" (list "keelstate://admin")
  "usages" (list "digital signature" "client auth")) }}
{{- range $i := until (int $.Values.replicas) }}
{{- $pod := printf "%s-%d" $release $i }}
{{- $hosts := list (print $pod "." (include "keelstate.domain" $)) $release $service (print $service "." $.Values.clusterDomain) "localhost" }}
{{- $certificates = append $certificates (dict "secretName" (print $pod "-tls") "commonName" $pod "uris" (list "keelstate://node") "dnsNames" $hosts
  "usages" (list "digital signature" "server auth" "client auth")) }}
{{- end }}
{{- range $certificates }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote .commonName }}
spec: {{ merge . (dict "issuerRef" $.Values.tls.issuerRef "privateKey" (dict "algorithm" "ECDSA")) | toJson }}
{{- end }}
{{- end }}
