{{/* The image of a container. */}}
{{- define "shoal.image" -}}
{{- with .Values.image -}}
image: {{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
imagePullPolicy: {{ .pullPolicy }}
{{- end -}}
{{- end -}}

{{/* Lines of a container's securityContext that the level `restricted` demands, and a read-only root. */}}
{{- define "shoal.restricted" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end -}}

{{/* What all pods have. Takes the root context, and the values of nodes or edges. */}}
{{- define "shoal.pod" -}}
{{- $values := last . -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with (first .).Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- with $values.podSecurityContext }}
securityContext: {{- toYaml . | nindent 2 }}
{{- end }}
{{- range list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- if get $values . }}
{{ pick $values . | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Kubernetes 1.35 and later copies the machine's label to the pod. Before, the variable is empty and so not given. */}}
{{- define "shoal.zone" -}}
- name: SHOAL_ZONE
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
{{- end -}}

{{/* Takes the lines of httpGet without the path. */}}
{{- define "shoal.probes" -}}
# Up to 24 hours for the node to join and catch up. An update goes on only after that.
startupProbe:
  httpGet: { path: /readyz/started, {{ . }} }
  periodSeconds: 5
  timeoutSeconds: 3
  failureThreshold: 17280
# Without a majority, a node still serves pulls by digest, so it stays in the Service.
readinessProbe:
  httpGet: { path: /readyz/pulls, {{ . }} }
  periodSeconds: 2
  timeoutSeconds: 3
  failureThreshold: 2
livenessProbe:
  httpGet: { path: /healthz, {{ . }} }
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
{{- end -}}

{{/* The spec of a node's claim. */}}
{{- define "shoal.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ . | quote }}
{{- end }}
resources: { requests: { storage: {{ .size | quote }} } }
{{- end -}}
