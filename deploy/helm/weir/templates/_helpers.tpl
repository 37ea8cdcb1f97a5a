{{/* Templates that take `root` and `component` serve the servers, the workers and the migration job. */}}

{{/* The components that have a Deployment, separated by spaces. */}}
{{- define "weir.deployed" -}}
server workers{{ if (.Values.portal).replicas }} portal{{ end }}
{{- end }}

{{- define "weir.name" -}}
{{- $prefix := contains "weir" .root.Release.Name | ternary .root.Release.Name (print .root.Release.Name "-weir") -}}
{{ $prefix | trunc 55 | trimSuffix "-" }}-{{ .component }}
{{- end }}

{{- define "weir.selector" -}}
app.kubernetes.io/name: weir
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .component }}
{{- end }}

{{- define "weir.metadata" -}}
name: {{ include "weir.name" . }}
namespace: {{ .root.Release.Namespace | quote }}
labels:
  {{- include "weir.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .root.Release.Service }}
{{- end }}

{{/* The variables of a container. Secrets are refused, because values are stored with the release and shown in pods. */}}
{{- define "weir.env" -}}
{{- $fixed := dict "WEIR_HOST" "0.0.0.0" "WEIR_PORT" "8080" "WEIR_METRICS_PORT" "9100" "WEIR_WORKERS_PORT" "9100" "WEIR_SERVER_PROCESSES" "1" -}}
{{- if eq .component "portal" }}{{ $_ := set $fixed "WEIR_TENANTS_ONLY" "true" }}{{ end -}}
{{- $settings := mergeOverwrite (dict) .root.Values.settings (get .root.Values .component).settings -}}
{{- $secrets := list -}}
{{- range $name, $_ := $settings -}}
  {{- if hasKey $fixed $name -}}
    {{- fail (printf "The chart sets %s. Remove it from settings." $name) -}}
  {{- end -}}
  {{- if regexMatch "_(PASSWORD|SECRET|SECRET_KEYS|DATABASE_URL|OPENSEARCH_URL|OUTBOXES|WEBHOOK_PROXY|HEADERS)$" $name -}}
    {{- $secrets = append $secrets $name -}}
  {{- end -}}
{{- end -}}
{{- if $secrets -}}
  {{- fail (printf "Move these settings to the Secret that existingSecret names: %s" (join ", " $secrets)) -}}
{{- end -}}
{{- range $name, $value := merge $fixed $settings }}
- name: {{ $name }}
  {{- /* `quote` alone would write a large number as 1e+06. */}}
  value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}

{{/* The image. An unquoted tag arrives as a number, and only a whole one still has all its digits. */}}
{{- define "weir.image" -}}
{{- $repository := required "Set image.repository to your build of deploy/Dockerfile." .Values.image.repository -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- if not (kindIs "string" $tag) -}}
  {{- $tag = toJson $tag -}}
  {{- if not (regexMatch "^[0-9]{1,15}$" $tag) -}}
    {{- fail (printf "Put image.tag in quotes. Without them it is read as the number %s, which may have lost digits." $tag) -}}
  {{- end -}}
{{- end -}}
{{ $repository }}:{{ $tag }}
{{- end }}

{{/* A pod template. It ends inside its only container, so that a caller can add ports and probes. */}}
{{- define "weir.pod" -}}
{{- $values := .root.Values -}}
metadata:
  labels:
    {{- include "weir.selector" . | nindent 4 }}
  annotations: {{ toJson $values.podAnnotations }}
spec:
  restartPolicy: {{ eq .component "migrate" | ternary "Never" "Always" }}
  terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
  serviceAccountName: {{ $values.serviceAccountName | quote }}
  automountServiceAccountToken: false
  {{- /* A Service named weir would otherwise add variables with Weir's prefix. */}}
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    seccompProfile: { type: RuntimeDefault }
  imagePullSecrets: {{ toJson $values.image.pullSecrets }}
  volumes: {{ toJson $values.volumes }}
  nodeSelector: {{ toJson $values.nodeSelector }}
  tolerations: {{ toJson $values.tolerations }}
  affinity: {{ toJson $values.affinity }}
  topologySpreadConstraints:
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "weir.selector" . | nindent 10 }}
  containers:
    - name: {{ .component }}
      image: {{ include "weir.image" .root | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      args: [{{ eq .component "portal" | ternary "server" .component }}]
      envFrom:
        - secretRef:
            name: {{ required "Set existingSecret to the name of a Secret that has WEIR_DATABASE_URL." $values.existingSecret | quote }}
      env:
        {{- include "weir.env" . | trim | nindent 8 }}
      resources: {{ toJson (get $values .component).resources }}
      volumeMounts: {{ toJson $values.volumeMounts }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
{{- end }}
