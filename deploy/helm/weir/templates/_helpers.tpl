{{/* Templates that take `root` and `component` serve the servers, the workers and the migration job. */}}

{{/* The components that have a Deployment, separated by spaces. */}}
{{- define "weir.deployed" -}}
server workers{{ if and .Values.portal (ne (toJson .Values.portal.replicas) "0") }} portal{{ end }}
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
{{- $env := dict -}}
{{- range .root.Values.env -}}
  {{- if or (hasKey $settings .name) (hasKey $env .name) -}}
    {{- fail (printf "%s is set twice. Keep it once, in env or in settings." .name) -}}
  {{- end -}}
  {{- $_ := set $env .name . -}}
{{- end -}}
{{- $names := keys $settings $env | sortAlpha -}}
{{- /* Terminating pods keep their connections, so an upgrade can double the default four pods. 8 x 12 fit PostgreSQL's 100. */ -}}
{{- if not (regexMatch "_DATABASE_(CONNECTIONS|POOL)\\b" (join " " $names)) -}}
  {{- $_ := set $settings "WEIR_DATABASE_CONNECTIONS" 12 -}}
{{- end -}}
{{- $secrets := list -}}
{{- range $name := $names -}}
  {{- if hasKey $fixed $name -}}
    {{- fail (printf "The chart sets %s. Remove it from your values." $name) -}}
  {{- end -}}
  {{- if and (not (dig $name "valueFrom" nil $env)) (regexMatch "_(PASSWORD|SECRET|SECRET_KEYS|ADMIN_KEY|DATABASE_URL|OPENSEARCH_URL|OUTBOXES|WEBHOOK_PROXY|HEADERS)$" $name) -}}
    {{- $secrets = append $secrets $name -}}
  {{- end -}}
{{- end -}}
{{- if $secrets -}}
  {{- fail (printf "Move these settings to the Secret that existingSecret names: %s" (join ", " $secrets)) -}}
{{- end -}}
{{- /* These come first, so that a setting can refer to one as $(NAME). */ -}}
{{- range .root.Values.env }}
- {{ toJson . }}
{{- end }}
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

{{/* A pod template. It ends inside its only container, so that a caller can add ports and probes. `args` replaces the command. */}}
{{- define "weir.pod" -}}
{{- $values := .root.Values -}}
{{- $selector := include "weir.selector" . | fromYaml -}}
{{- range $name, $_ := $values.podLabels -}}
  {{- if hasKey $selector $name }}{{ fail (printf "The chart sets %s. Remove it from podLabels." $name) }}{{ end -}}
{{- end -}}
{{- /* These are not in values.yaml, whose new defaults `helm upgrade --reuse-values` ignores. */ -}}
{{- $podSecurity := fromYaml "{ runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }" -}}
{{- $security := fromYaml "{ allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }" -}}
metadata:
  labels: {{ merge $selector (default (dict) $values.podLabels) | toJson }}
  annotations: {{ toJson $values.podAnnotations }}
spec:
  restartPolicy: {{ eq .component "migrate" | ternary "Never" "Always" }}
  terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
  serviceAccountName: {{ $values.serviceAccountName | quote }}
  automountServiceAccountToken: false
  {{- /* A Service named weir would otherwise add variables with Weir's prefix. */}}
  enableServiceLinks: false
  securityContext: {{ mergeOverwrite $podSecurity (default (dict) $values.podSecurityContext) | toJson }}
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
      args: {{ .args | default (list (eq .component "portal" | ternary "server" .component)) | toJson }}
      envFrom:
        - secretRef:
            name: {{ required "Set existingSecret to the name of a Secret that has WEIR_DATABASE_URL." $values.existingSecret | quote }}
      env:
        {{- include "weir.env" . | trim | nindent 8 }}
      resources: {{ toJson (get $values .component).resources }}
      volumeMounts: {{ toJson $values.volumeMounts }}
      securityContext: {{ mergeOverwrite $security (default (dict) $values.securityContext) | toJson }}
{{- end }}
