{{/* Writes a map as TOML. toToml would write the number 16 of a values file as 16.0, which a node refuses. */}}
{{- define "shoal.toml" -}}
{{- $lines := list -}}
{{- range $key, $value := . -}}
{{- if not (kindIs "invalid" $value) }}{{ $lines = append $lines (printf "%s = %s" $key (toJson $value)) }}{{ end -}}
{{- end -}}
{{- join "\n" $lines -}}
{{- end -}}

{{- define "shoal.hostNames" -}}
{{- concat .Values.hostNames (include "shoal.publicHosts" . | splitList " ") | compact | uniq | join "," -}}
{{- end -}}

{{- define "shoal.publicUrl" -}}
{{- $host := include "shoal.publicHosts" . | splitList " " | first -}}
{{- .Values.config.public_url | default (and $host (printf "https://%s" $host)) -}}
{{- end -}}

{{/* The settings of full nodes without `peers`, which changes with their number and needs no restart. */}}
{{- define "shoal.settings" -}}
{{- $settings := dict "peer_listen" "0.0.0.0:5001" "root_password_file" "/etc/shoal/keys/root-password" -}}
{{- $_ := set $settings "stop_delay" "5s" -}}
{{- $_ := set $settings "stop_timeout" "5m" -}}
{{- $_ := set $settings "host_names" (include "shoal.hostNames" .) -}}
{{- with include "shoal.publicUrl" . }}{{ $_ := set $settings "public_url" . }}{{ end -}}
{{- with .Values.trustedProxies }}{{ $_ := set $settings "trusted_proxies" (join "," .) }}{{ end -}}
{{- if include "shoal.tlsSecretName" . -}}
{{- $_ := set $settings "tls_cert" "/etc/shoal/tls/tls.crt" -}}
{{- $_ := set $settings "tls_key" "/etc/shoal/tls/tls.key" -}}
{{- else if .Values.tls.private -}}
{{- $_ := set $settings "tls" "private" -}}
{{- $_ := set $settings "tls_names" (concat (include "shoal.serviceNames" . | splitList " ") .Values.tls.names | uniq | join ",") -}}
{{- else if not .Values.config.tls -}}
{{- $_ := set $settings "insecure_http" true -}}
{{- end -}}
{{- range $key, $value := .Values.config }}{{ $_ := set $settings $key $value }}{{ end -}}
{{- include "shoal.toml" $settings -}}
{{- end -}}

{{- define "shoal.edgeSettings" -}}
{{- $settings := dict "peer_listen" (printf "0.0.0.0:%d" (int .Values.edge.peerPort)) "region" .Values.config.region -}}
{{- $_ := set $settings "peers" (printf "%s:5001" (include "shoal.peersHost" .)) -}}
{{- $_ := set $settings "host_names" (include "shoal.hostNames" .) -}}
{{- if not (hasKey .Values.edge.config "may_be_away") }}{{ $_ := set $settings "remove_after" "1d" }}{{ end -}}
{{- range $key, $value := .Values.edge.config }}{{ $_ := set $settings $key $value }}{{ end -}}
{{- include "shoal.toml" $settings -}}
{{- end -}}
