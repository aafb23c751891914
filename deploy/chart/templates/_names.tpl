{{/* At most 50 characters, so that names with a suffix fit into a label. */}}
{{- define "shoal.name" -}}
{{- $name := ternary .Release.Name (printf "%s-shoal" .Release.Name) (contains "shoal" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- define "shoal.secretName" -}}
{{- .Values.existingSecret | default (include "shoal.name" .) -}}
{{- end -}}

{{- define "shoal.edgeNamespace" -}}
{{- .Values.edge.namespace | default .Release.Namespace -}}
{{- end -}}

{{- define "shoal.serviceHost" -}}
{{- include "shoal.name" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "shoal.peersHost" -}}
{{- include "shoal.name" . }}-peers.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* The hosts of the Ingress and the HTTPRoute, separated by spaces. */}}
{{- define "shoal.publicHosts" -}}
{{- $hosts := list -}}
{{- range list .Values.ingress .Values.httpRoute -}}
{{- if .enabled }}{{ $hosts = append $hosts .host }}{{ end -}}
{{- end -}}
{{- $hosts | uniq | join " " -}}
{{- end -}}

{{/* The names by which pods reach the Service, separated by spaces. */}}
{{- define "shoal.serviceNames" -}}
{{- $name := include "shoal.name" . -}}
{{- $host := include "shoal.serviceHost" . -}}
{{- $name }} {{ $name }}.{{ .Release.Namespace }} {{ $host }} {{ $host }}.{{ .Values.clusterDomain -}}
{{- end -}}

{{/* The host names and addresses in the certificate of cert-manager, separated by spaces. */}}
{{- define "shoal.certificateNames" -}}
{{- $names := concat (include "shoal.publicHosts" . | splitList " ") .Values.tls.names -}}
{{- if .Values.tls.serviceNames }}{{ $names = concat $names (include "shoal.serviceNames" . | splitList " ") }}{{ end -}}
{{- $names | compact | uniq | join " " -}}
{{- end -}}

{{/* The Secret with the nodes' certificate, if there is one. */}}
{{- define "shoal.tlsSecretName" -}}
{{- if .Values.tls.issuerRef }}{{ include "shoal.name" . }}-tls{{ else }}{{ .Values.tls.secretName }}{{ end -}}
{{- end -}}

{{/* The nodes' own scheme. `config.tls` is for modes without values of their own, such as acme. */}}
{{- define "shoal.scheme" -}}
{{- if or (include "shoal.tlsSecretName" .) .Values.tls.private .Values.config.tls }}https{{ else }}http{{ end -}}
{{- end -}}

{{/* Takes the root context and a component. Selectors can never change, so these labels have no version. */}}
{{- define "shoal.selector" -}}
app.kubernetes.io/name: shoal
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* Takes the root context, a component, and any number of maps with further labels. */}}
{{- define "shoal.labels" -}}
{{- $root := first . -}}
{{- $labels := include "shoal.selector" (slice . 0 2) | fromYaml -}}
{{- $_ := set $labels "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- range slice . 2 }}{{ $labels = merge $labels . }}{{ end -}}
{{- merge $labels $root.Values.commonLabels | toYaml -}}
{{- end -}}
