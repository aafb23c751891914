{{- /* Mistakes for which the schema's message would not say what to do. */ -}}
{{- if gt (len (compact (list .Values.tls.secretName .Values.tls.issuerRef .Values.tls.private .Values.config.tls))) 1 }}
{{- fail "choose only one of tls.secretName, tls.issuerRef, tls.private and config.tls" }}
{{- end }}
{{- if and .Values.tls.issuerRef (not (include "shoal.certificateNames" .)) }}
{{- fail "the certificate would have no name: set tls.names" }}
{{- end }}
{{- if and .Values.tls.names (not .Values.tls.issuerRef) (not .Values.tls.private) }}
{{- fail "tls.names needs tls.issuerRef or tls.private" }}
{{- end }}
{{- if and (eq .Values.service.type "ClusterIP") (or .Values.service.nodePort .Values.service.externalTrafficPolicy) }}
{{- fail "service.nodePort and service.externalTrafficPolicy need service.type NodePort or LoadBalancer" }}
{{- end }}
{{- range $name := list "ingress" "httpRoute" }}
{{- with get $.Values $name }}
{{- if and .enabled (not .host) }}{{ fail (printf "%s.enabled needs %s.host" $name $name) }}{{ end }}
{{- end }}
{{- end }}
{{- if and .Values.httpRoute.enabled (not .Values.httpRoute.parentRefs) }}
{{- fail "httpRoute.enabled needs httpRoute.parentRefs, the gateway" }}
{{- end }}
{{- if and .Values.edge.loginSecret (not .Values.edge.containerd.configure) }}
{{- fail "edge.loginSecret needs edge.containerd.configure; for k3s and RKE2, the login belongs in registries.yaml" }}
{{- end }}
{{- if .Values.edge.containerd.noFallback }}
{{- if not .Values.edge.containerd.configure }}
{{- fail "edge.containerd.noFallback needs edge.containerd.configure; k3s and RKE2 have --disable-default-registry-endpoint" }}
{{- end }}
{{- /* As containerd reads image names: the first part is a registry only if it looks like a host. */}}
{{- $host := regexFind "^(localhost|[^/]*[.:][^/]*)/" .Values.image.repository | trimSuffix "/" | default "docker.io" }}
{{- range .Values.edge.registries }}
{{- if eq $host (regexReplaceAll "^https?://|/+$" . "") }}
{{- fail (printf "with edge.containerd.noFallback, an edge could not pull its own image from %s: set image.repository to a registry that is not in edge.registries" $host) }}
{{- end }}
{{- end }}
{{- end }}
{{- with .Values.serviceAccount }}
{{- if and .create $.Values.serviceAccountName }}{{ fail "choose only one of serviceAccount.create and serviceAccountName" }}{{ end }}
{{- if and .annotations (not .create) }}{{ fail "serviceAccount.annotations needs serviceAccount.create" }}{{ end }}
{{- $labels := include "shoal.labels" (list $ "node" $.Values.podLabels) | fromYaml }}
{{- if and (hasKey .annotations "azure.workload.identity/client-id") (ne (get $labels "azure.workload.identity/use") "true") }}
{{- fail "Azure's workload identity needs podLabels: {azure.workload.identity/use: \"true\"}" }}
{{- end }}
{{- end }}
{{- with .Values.bucket }}
{{- if and .endpoint (not .url) }}{{ fail "bucket.endpoint needs bucket.url" }}{{ end }}
{{- if and .region (not (hasPrefix "s3://" .url)) }}{{ fail "bucket.region needs a bucket.url with s3://" }}{{ end }}
{{- if and (hasPrefix "az://" .url) (not .endpoint) }}
{{- fail "az:// needs bucket.endpoint, such as https://ACCOUNT.blob.core.windows.net" }}
{{- end }}
{{- end }}
{{- range $name, $config := dict "config" .Values.config "edge.config" .Values.edge.config }}
{{- if hasKey $config "host_names" }}{{ fail (printf "%s.host_names: set hostNames instead" $name) }}{{ end }}
{{- range list "cluster_key_file" "data_dir" "join" "listen" "name" "peer_addresses" "peer_listen" "peers" "tls_cert" "tls_key" }}
{{- if hasKey $config . }}{{ fail (printf "%s.%s: the chart decides this setting; remove it" $name .) }}{{ end }}
{{- end }}
{{- end }}
