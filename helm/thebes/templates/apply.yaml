{{- /* A Job that runs `thebes apply` after each installation and upgrade, and the ConfigMap with its files. */}}

{{- define "thebes.applyName" -}}
{{ .Values.apply.name | default (printf "%s-apply" (include "thebes.fullname" . | trunc 57 | trimSuffix "-")) }}
{{- end }}

{{- define "thebes.applyJob" -}}
{{- $apply := .Values.apply -}}
{{- $metadata := (include "thebes.metadata" (list . (include "thebes.applyName" .)) | fromYaml).metadata -}}
{{- /* The services and the PodDisruptionBudget must not select the Job's pod. */}}
{{- $_ := set $metadata.labels "app.kubernetes.io/component" "apply" -}}
{{- $hook := dict "helm.sh/hook" "post-install,post-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation" -}}
{{- $_ := set $metadata "annotations" $hook -}}
{{- $host := printf "%s.%s.svc" (include "thebes.objectName" (list . .Values.service "")) (.Values.namespaceOverride | default .Release.Namespace) -}}
{{- $port := int (.Values.service.ports.nats.port | default .Values.config.nats.port) -}}
{{- $hasTls := .Values.config.nats.tls.enabled -}}
{{- $env := dict "THEBES_URL" (printf "%s://%s:%d" ($hasTls | ternary "tls" "nats") $host $port) "THEBES_TIMEOUT" "30s" -}}
{{- $volumes := list (dict "name" "files" "dir" "/etc/thebes-apply" "configMapName" ($apply.configMapName | default (include "thebes.applyName" .))) -}}
{{- with $apply.secretName }}{{ $volumes = append $volumes (dict "name" "secrets" "dir" "/etc/thebes-secrets" "secretName" .) }}{{ end -}}
{{- with .Values.tlsCA -}}
  {{- if and $hasTls .enabled (or .secretName .configMapName) -}}
    {{- $volumes = append $volumes (merge (dict "name" "tls-ca") .) -}}
    {{- $_ := set $env "THEBES_CA" (printf "%s/%s" .dir .key) -}}
  {{- end -}}
{{- end -}}
{{- if include "thebes.hasAdmin" . }}{{ $env = merge $env (include "thebes.adminEnv" . | fromYaml) }}{{ end -}}
{{- range $name, $value := $apply.env }}{{ $_ := set $env $name $value }}{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  {{- /* Repeats for 150 s: the kubelet needs up to two minutes to pass a changed configuration to the server. */}}
  backoffLimit: 4
  activeDeadlineSeconds: 1200
  {{- /* Helm does not remove the Job of a hook with its release. */}}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- toYaml $metadata.labels | nindent 8 }}
    spec:
      restartPolicy: Never
      containers:
        - name: apply
          {{- include "thebes.image" . | nindent 10 }}
          {{- /* The service accepts connections when a pod is ready. */}}
          command:
            - bash
            - -c
            - |
              echo "Waiting for $1:$2"
              until timeout 5 bash -c ': <>"/dev/tcp/$0/$1"' "$1" "$2" 2>/dev/null; do sleep 1; done
              exec thebes apply "${@:3}"
            - bash
            - {{ $host | quote }}
            - {{ $port | quote }}
          args:
            - --file=/etc/thebes-apply/thebes.yaml
            {{- if $apply.prune }}
            - --prune
            {{- end }}
            {{- if or $apply.prune $apply.acceptLoss }}
            - --yes
            {{- end }}
            {{- if $apply.updateSecrets }}
            - --update-secrets
            {{- end }}
          env:
            {{- include "thebes.env" $env | nindent 12 }}
          volumeMounts:
            {{- range $volumes }}
            - { name: {{ .name }}, mountPath: {{ .dir | quote }}, readOnly: true }
            {{- end }}
          {{- include "thebes.confined" . | nindent 10 }}
      {{- include "thebes.podCommon" . | nindent 6 }}
      volumes:
        {{- range $volumes }}
        {{- include "thebes.volume" . | nindent 8 }}
        {{- end }}
{{- end }}

{{- with .Values.apply }}
{{- if .enabled }}
{{- include "thebes.changed" (list (include "thebes.applyJob" $) .) }}
{{- if not .configMapName }}
---
apiVersion: v1
kind: ConfigMap
{{ include "thebes.metadata" (list $ (include "thebes.applyName" $)) }}
data: {{ merge (dict "thebes.yaml" .file) (.files | default dict) | toRawJson }}
{{- end }}
{{- end }}
{{- end }}
