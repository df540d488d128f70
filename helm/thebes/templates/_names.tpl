{{- /* Names, labels and the image. Each template gets the root context unless its comment says otherwise. */}}

{{- define "thebes.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- /* The release's name, followed by the chart's unless it contains it. */}}
{{- define "thebes.fullname" -}}
{{- $name := include "thebes.name" . -}}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) -}}
{{ .Values.fullnameOverride | default $full | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- /* Name of an object: its own value `name`, else the full name with a suffix. Gets a list: root context, values of the object, suffix. */}}
{{- define "thebes.objectName" -}}
{{ (index . 1).name | default (printf "%s%s" (include "thebes.fullname" (index . 0)) (index . 2)) }}
{{- end }}

{{- /* Not empty if the pods form a cluster. */}}
{{- define "thebes.clustered" -}}
{{- if (.Values.config.cluster | default dict).enabled }}true{{ end -}}
{{- end }}

{{- define "thebes.podCount" -}}
{{- $replicas := (.Values.config.cluster | default dict).replicas -}}
{{- if not (include "thebes.clustered" .) }}1{{ else if kindIs "invalid" $replicas }}3{{ else }}{{ int $replicas }}{{ end -}}
{{- end }}

{{- /* A warning if config.cluster.replicas has no effect. It is no error, because released values files have it.
       `enabled: false` with `replicas: 3` is a copy of the defaults of earlier charts, and of the chart `nats`. */}}
{{- define "thebes.replicasWarning" -}}
{{- $cluster := .Values.config.cluster | default dict -}}
{{- $replicas := int $cluster.replicas -}}
{{- $isDefault := and (kindIs "bool" $cluster.enabled) (eq $replicas 3) -}}
{{- if and (not $cluster.enabled) (gt $replicas 1) (not $isDefault) -}}
Warning: config.cluster.replicas is {{ $replicas }}, but config.cluster.enabled is not true.
{{- print " This release has ONE pod, and no message is replicated. Set config.cluster.enabled=true." -}}
{{- end -}}
{{- end }}

{{- define "thebes.selectorLabels" -}}
app.kubernetes.io/name: {{ include "thebes.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: nats
{{- end }}

{{- define "thebes.labels" -}}
{{ include "thebes.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 }}
{{- with .Values.global.labels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /* The map `metadata`. Gets a list: root context, name. */}}
{{- define "thebes.metadata" -}}
{{- $root := index . 0 -}}
metadata:
  name: {{ index . 1 | quote }}
  {{- with $root.Values.namespaceOverride }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "thebes.labels" $root | nindent 4 }}
{{- end }}

{{- define "thebes.image" -}}
{{- $image := .Values.container.image -}}
{{- $version := not (empty $image.digest) | ternary (printf "@%s" $image.digest) (printf ":%s" ($image.tag | default .Chart.AppVersion)) -}}
{{- $registry := $image.registry | default .Values.global.image.registry -}}
{{- $name := printf "%s%s%s" (not (empty $registry) | ternary (printf "%s/" $registry) "") $image.repository $version -}}
image: {{ $image.fullImageName | default $name | quote }}
{{- with $image.pullPolicy | default .Values.global.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- end }}
