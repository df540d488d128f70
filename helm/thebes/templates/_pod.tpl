{{- /* The pod: the server, the container that reloads its configuration, and their volumes. */}}

{{- define "thebes.podTemplate" -}}
{{- $server := include "thebes.changed" (list (include "thebes.container" .) .Values.container) -}}
metadata:
  labels:
    {{- include "thebes.labels" . | nindent 4 }}
    {{- if include "thebes.hasAdmin" . }}
    {{ include "thebes.adminLabel" . }}: "true"
    {{- end }}
  annotations:
    {{- if .Values.podTemplate.configChecksumAnnotation }}
    checksum/config: {{ include "thebes.config" . | sha256sum }}
    {{- else }}
    checksum/config-fixed: {{ include "thebes.configFixed" . | sha256sum }}
    {{- end }}
spec:
  containers:
    - {{- $server | nindent 6 }}
    {{- if .Values.reloader.enabled }}
    - {{- include "thebes.changed" (list (include "thebes.reloader" (list . (fromYaml $server))) .Values.reloader) | nindent 6 }}
    {{- end }}
  {{- if .Values.reloader.enabled }}
  shareProcessNamespace: true
  {{- end }}
  {{- /* Longer than lame_duck_duration, with time to close the store. */}}
  terminationGracePeriodSeconds: 60
  {{- include "thebes.podCommon" . | nindent 2 }}
  {{- if include "thebes.clustered" . }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                {{- include "thebes.selectorLabels" . | nindent 16 }}
  {{- end }}
  {{- $spread := deepCopy (.Values.podTemplate.topologySpreadConstraints | default dict) }}
  {{- with include "thebes.zoneLabel" . }}
  {{- $spread = merge $spread (dict . (dict "maxSkew" 1 "whenUnsatisfiable" "DoNotSchedule")) }}
  {{- end }}
  {{- with $spread }}
  topologySpreadConstraints:
    {{- range $key, $constraint := . }}
    - topologyKey: {{ $key | quote }}
      {{- toYaml $constraint | nindent 6 }}
      labelSelector:
        matchLabels:
          {{- include "thebes.selectorLabels" $ | nindent 10 }}
    {{- end }}
  {{- end }}
  volumes:
    - name: config
      configMap:
        name: {{ include "thebes.objectName" (list . .Values.configMap "-config") | quote }}
    - name: pid
      emptyDir: {}
    {{- if include "thebes.kubernetesDir" . }}
    {{- include "thebes.kubernetesVolume" . | nindent 4 }}
    {{- end }}
    {{- range include "thebes.secrets" . | fromJsonArray }}
    {{- include "thebes.volume" . | nindent 4 }}
    {{- end }}
    {{- with .Values.config.jetstream }}
    {{- if and .enabled (not .fileStore.pvc.enabled) }}
    - name: data
      {{- with include "thebes.tmpfs" $ | fromJson }}
      emptyDir:
        medium: Memory
        sizeLimit: {{ .size }}
      {{- else }}
      emptyDir: {}
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}

{{- /* What the server's pod shares with that of the Job. */}}
{{- define "thebes.podCommon" -}}
enableServiceLinks: false
automountServiceAccountToken: false
{{- if .Values.serviceAccount.enabled }}
serviceAccountName: {{ include "thebes.objectName" (list . .Values.serviceAccount "") | quote }}
{{- end }}
{{- with .Values.global.image.pullSecretNames }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- /* The user of the image. */}}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- end }}

{{- /* Gets a map with `name`, and `configMapName` or `secretName`. */}}
{{- define "thebes.volume" -}}
- name: {{ .name }}
  {{- if .configMapName }}
  configMap:
    name: {{ .configMapName | quote }}
  {{- else }}
  secret:
    secretName: {{ .secretName | quote }}
    defaultMode: 0440
  {{- end }}
{{- end }}

{{- define "thebes.container" -}}
{{- $config := .Values.config -}}
name: nats
{{ include "thebes.image" . }}
command: [thebes, server]
args: [--config, {{ include "thebes.configDir" . }}/nats.conf]
ports:
  - {{- merge (dict "name" "nats" "containerPort" $config.nats.port) .Values.container.ports.nats | toYaml | nindent 4 }}
  {{- if $config.monitor.enabled }}
  - {{- merge (dict "name" "monitor" "containerPort" $config.monitor.port) .Values.container.ports.monitor | toYaml | nindent 4 }}
  {{- end }}
  {{- with include "thebes.web" . | fromJson }}
  - {{- merge (dict "name" "web" "containerPort" (int .port)) ($.Values.container.ports.web | default dict) | toYaml | nindent 4 }}
  {{- end }}
  {{- range $name, $values := include "thebes.morePorts" . | fromJson }}
  - {{- merge (dict "name" $name "containerPort" (int $values.port)) (get $.Values.container.ports $name | default dict) | toYaml | nindent 4 }}
  {{- end }}
  {{- if include "thebes.clustered" . }}
  - {{- merge (dict "name" "cluster" "containerPort" $config.cluster.port) (.Values.container.ports.cluster | default dict) | toYaml | nindent 4 }}
  {{- end }}
env:
  - name: POD_NAME
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  - name: SERVER_NAME
    value: {{ printf "%s$(POD_NAME)" $config.serverNamePrefix | quote }}
  {{- with include "thebes.zoneLabel" . }}
  - name: ZONE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels[{{ squote . }}]
  {{- /* The server reads the text like a value of its configuration file. */}}
  - name: ZONE_TAG
    value: '"zone:$(ZONE)"'
  {{- end }}
  {{- if include "thebes.hasAdmin" . }}
  {{- include "thebes.env" (include "thebes.adminEnv" . | fromYaml) | nindent 2 }}
  {{- /* In quotes, because a password that begins with a digit would be read as a number. */}}
  - name: THEBES_ADMIN_PASSWORD
    value: "'$(THEBES_PASSWORD)'"
  {{- end }}
  {{- with .Values.container.env }}
  {{- include "thebes.env" . | nindent 2 }}
  {{- end }}
{{- /* Kubernetes sends SIGTERM after this command. A server in lame duck mode ignores it and ends by itself. */}}
lifecycle:
  preStop:
    exec:
      command: [thebes, server, --signal, ldm={{ include "thebes.pidFile" . }}]
{{- if $config.monitor.enabled }}
{{- /* docs/operate/monitoring.md describes the parameters. A damaged stream must not restart the server, so it does not count. */}}
{{- $running := $config.jetstream.enabled | ternary "js-enabled-only" "js-server-only" }}
startupProbe: {{- include "thebes.probe" (list $running 2 450) | nindent 2 }}
livenessProbe: {{- include "thebes.probe" (list $running 30 3) | nindent 2 }}
{{- /* In a cluster the next pod may be stopped only when the replicas of this one have caught up. Streams that cannot, such as one without
       a leader, do not count: they would take all pods out of the service. */}}
readinessProbe: {{- include "thebes.probe" (list (include "thebes.clustered" . | empty | ternary "js-server-only" "ready") 5 3) | nindent 2 }}
{{- end }}
volumeMounts:
  - name: config
    mountPath: {{ include "thebes.configDir" . }}
    readOnly: true
  - name: pid
    mountPath: {{ include "thebes.pidFile" . | dir }}
  {{- with include "thebes.kubernetesDir" . }}
  - name: kubernetes-api
    mountPath: {{ . }}
    readOnly: true
  {{- end }}
  {{- range include "thebes.secrets" . | fromJsonArray }}
  - name: {{ .name }}
    mountPath: {{ .dir | quote }}
    readOnly: true
  {{- end }}
  {{- if $config.jetstream.enabled }}
  - name: {{ $config.jetstream.fileStore.pvc.enabled | ternary (include "thebes.claimName" .) "data" }}
    mountPath: {{ $config.jetstream.fileStore.dir | quote }}
  {{- end }}
  {{- with include "thebes.journal" . | fromJson }}
  - name: {{ .name | quote }}
    mountPath: {{ .dir | quote }}
  {{- end }}
resources:
  {{- toYaml .Values.container.resources | nindent 2 }}
{{ include "thebes.confined" . }}
{{- end }}

{{- /* A probe. Gets a list: parameter of /healthz, seconds between two attempts, failures before it counts. */}}
{{- define "thebes.probe" -}}
httpGet:
  path: /healthz?{{ index . 0 }}=true
  port: monitor
timeoutSeconds: 5
periodSeconds: {{ index . 1 }}
failureThreshold: {{ index . 2 }}
{{- end }}

{{- /* Compares the files under /etc every five seconds, and sends SIGHUP after a change. The first comparison always finds one, because files may have
       changed while this container did not run. Files that the server has rejected are tried again after a minute. The kubelet prepares new files in
       directories that begin with two dots. Only the image's user may enter its working directory, and find runs no command in one that it cannot
       return to. Gets a list: root context, the server's container. */}}
{{- define "thebes.reloader" -}}
{{- $mounts := list -}}
{{- $dirs := list -}}
{{- range (index . 1).volumeMounts -}}
  {{- if hasPrefix "/etc/" .mountPath -}}
    {{- $mounts = append $mounts . -}}
    {{- $dirs = append $dirs (squote .mountPath) -}}
  {{- end -}}
{{- end -}}
name: reloader
{{ include "thebes.image" (index . 0) }}
command: [bash, -c]
args:
  - |
    cd /
    applied= tried= retry_at=0
    while sleep 5; do
      found=$(find -L {{ join " " $dirs }} -type f -not -path '*/..*' -exec sha256sum {} + | sort)
      if [ "$found" = "$applied" ] || { [ "$found" = "$tried" ] && ((SECONDS < retry_at)); }; then continue; fi
      applied= tried=$found
      if thebes server --signal reload={{ include "thebes.pidFile" (index . 0) }}; then applied=$found; else ((retry_at = SECONDS + 60)); fi
    done
{{- with (index . 0).Values.reloader.env }}
env:
  {{- include "thebes.env" . | nindent 2 }}
{{- end }}
volumeMounts:
  - name: pid
    mountPath: {{ include "thebes.pidFile" (index . 0) | dir }}
    readOnly: true
  {{- toYaml $mounts | nindent 2 }}
{{ include "thebes.confined" (index . 0) }}
{{- end }}

{{- define "thebes.confined" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- /* A list of variables, from a map whose values are strings or the other fields of a variable. */}}
{{- define "thebes.env" -}}
{{- $list := list -}}
{{- range $name, $value := . -}}
  {{- $list = append $list (merge (dict "name" $name) (kindIs "map" $value | ternary $value (dict "value" $value))) -}}
{{- end -}}
{{- toYaml $list -}}
{{- end }}

{{- define "thebes.claimName" -}}
{{ include "thebes.objectName" (list . .Values.config.jetstream.fileStore.pvc "-js") }}
{{- end }}

{{- /* The name, the directory and the claim of the journal's volume, as JSON; empty without one. */}}
{{- define "thebes.journal" -}}
{{- $journal := .Values.config.jetstream.journal | default dict -}}
{{- if and .Values.config.jetstream.enabled ($journal.pvc | default dict).enabled -}}
  {{- $pvc := merge (deepCopy $journal.pvc) (dict "size" "1Gi") -}}
  {{- dict "name" (include "thebes.objectName" (list . $pvc "-journal")) "dir" ($journal.dir | default "/journal") "pvc" $pvc | toJson -}}
{{- else -}}
{}
{{- end -}}
{{- end }}

{{- /* The secrets and ConfigMaps that users name, each with the volume's name and its directory, as JSON. */}}
{{- define "thebes.secrets" -}}
{{- $tls := .Values.config.nats.tls -}}
{{- $list := list -}}
{{- if and $tls.enabled $tls.secretName }}{{ $list = append $list (merge (dict "name" "nats-tls") $tls) }}{{ end -}}
{{- if include "thebes.clustered" . -}}
  {{- with .Values.config.cluster.tls }}{{ if .enabled }}{{ $list = append $list (merge (dict "name" "cluster-tls") .) }}{{ end }}{{ end -}}
{{- end -}}
{{- with (include "thebes.web" . | fromJson).tls }}{{ if .enabled }}{{ $list = append $list (merge (dict "name" "web-tls") .) }}{{ end }}{{ end -}}
{{- range $name, $values := include "thebes.morePorts" . | fromJson -}}
  {{- if $values.tls.enabled }}{{ $list = append $list (merge (dict "name" (printf "%s-tls" $name)) $values.tls) }}{{ end -}}
{{- end -}}
{{- with include "thebes.tiering" . | fromJson }}{{ $list = append $list (merge (dict "name" "tiering") .) }}{{ end -}}
{{- with (.Values.config.jetstream.encryption | default dict).secretName -}}
  {{- $list = append $list (dict "name" "store-key" "dir" (include "thebes.storeKeyDir" $) "secretName" .) -}}
{{- end -}}
{{- with .Values.tlsCA -}}
  {{- if and .enabled (or .secretName .configMapName) }}{{ $list = append $list (merge (dict "name" "tls-ca") .) }}{{ end -}}
{{- end -}}
{{- with .Values.config.users -}}
  {{- if .secretName }}{{ $list = append $list (merge (dict "name" "users") .) }}{{ end -}}
{{- end -}}
{{- toJson $list -}}
{{- end }}
