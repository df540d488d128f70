{{- /* The server's configuration file. Its directories are those of the chart `nats`, so values that refer to them stay valid. */}}

{{- define "thebes.configDir" }}/etc/nats-config{{ end }}
{{- define "thebes.storeKeyDir" }}/etc/thebes-store-key{{ end }}
{{- define "thebes.pidFile" }}/var/run/nats/nats.pid{{ end }}

{{- /* The configuration as YAML. */}}
{{- define "thebes.config" -}}
{{- $config := include "thebes.configGiven" . | fromYaml -}}
{{- if include "thebes.hasAdmin" . -}}
  {{- include "thebes.merge" (list $config (include "thebes.adminUsers" $config | fromYaml)) -}}
{{- end -}}
{{- toYaml $config -}}
{{- end }}

{{- /* The same without the users of _login.tpl: what the values give, with the changes of config.merge and config.patch. */}}
{{- define "thebes.configGiven" -}}
{{- include "thebes.changed" (list (include "thebes.configMade" .) .Values.config) -}}
{{- end }}

{{- define "thebes.configMade" -}}
{{- $config := .Values.config -}}
server_name: << $SERVER_NAME >>
pid_file: {{ include "thebes.pidFile" . }}
port: {{ $config.nats.port }}
{{- /* Shorter than terminationGracePeriodSeconds. */}}
lame_duck_grace_period: 10s
lame_duck_duration: 30s
{{- if $config.monitor.enabled }}
http_port: {{ $config.monitor.port }}
{{- end }}
{{- if $config.nats.tls.enabled }}
tls:
  {{- include "thebes.changed" (list (include "thebes.configTls" (list . $config.nats.tls false)) $config.nats.tls) | nindent 2 }}
{{- end }}
{{- if include "thebes.clustered" . }}
cluster:
  {{- include "thebes.changed" (list (include "thebes.configCluster" .) $config.cluster) | nindent 2 }}
{{- $replicas := int .Values.config.cluster.defaultReplicas }}
{{- if and $config.jetstream.enabled (gt $replicas 0) }}
stations:
  default_replicas: {{ $replicas }}
{{- end }}
{{- end }}
{{- with include "thebes.web" . | fromJson }}
web:
  {{- include "thebes.changed" (list (include "thebes.configWeb" $) .) | nindent 2 }}
{{- end }}
{{- range $name, $values := include "thebes.morePorts" . | fromJson }}
{{ $name }}:
  {{- include "thebes.changed" (list (include "thebes.configPort" (list $ $name $values)) $values) | nindent 2 }}
{{- end }}
{{- if ($config.resolver | default dict).enabled }}
resolver:
  {{- include "thebes.changed" (list "type: full" $config.resolver) | nindent 2 }}
{{- end }}
{{- if ($config.functions | default dict).enabled }}
functions:
  {{- include "thebes.changed" (list "enabled: true" $config.functions) | nindent 2 }}
{{- end }}
{{- with $config.streaming }}
{{- if .enabled }}
streaming:
  {{- include "thebes.changed" (list (dict "cluster_id" (.clusterId | default "test-cluster") | toYaml) .) | nindent 2 }}
{{- end }}
{{- end }}
{{- with include "thebes.tiering" . | fromJson }}
{{- $made := dict "endpoint" .endpoint "buckets" .buckets "credentials_file" (printf "%s/%s" .dir .key) }}
tiering:
  {{- include "thebes.changed" (list (toYaml $made) .) | nindent 2 }}
{{- end }}
{{- with include "thebes.journal" . | fromJson }}
journal:
  dir: {{ .dir | quote }}
{{- end }}
{{- with include "thebes.tmpfs" . | fromJson }}
{{- with .slotSize }}
journal:
  slot_size: << {{ . }} >>
{{- end }}
{{- with .memoryLimit }}
memory_limit: << {{ . }} >>
{{- end }}
{{- end }}
{{- if include "thebes.zoneLabel" . }}
server_tags: [<< $ZONE_TAG >>]
{{- end }}
{{- with include "thebes.oidcProviders" . | fromJsonArray }}
oidc:
  providers: {{ toJson . }}
{{- end }}
{{- with $config.users }}
{{- if .secretName }}
users$include: {{ printf "%s/%s" .dir .key | quote }}
{{- end }}
{{- end }}
{{- if $config.jetstream.enabled }}
jetstream:
  {{- include "thebes.changed" (list (include "thebes.configJetstream" .) $config.jetstream) | nindent 2 }}
{{- end }}
{{- end }}

{{- /* Gets a list: root context, the values `tls` of a port, whether the port always verifies certificates. */}}
{{- define "thebes.configTls" -}}
{{- $more := (index . 1).merge | default dict -}}
{{- $verifies := or (index . 2) $more.verify $more.verify_and_map -}}
{{- with index . 1 -}}
cert_file: {{ printf "%s/%s" .dir .cert | quote }}
key_file: {{ printf "%s/%s" .dir .key | quote }}
{{- end }}
{{- with (index . 0).Values.tlsCA }}
{{- if .enabled }}
ca_file: {{ printf "%s/%s" .dir .key | quote }}
{{- if and .crlKey $verifies }}
crl_file: {{ printf "%s/%s" .dir .crlKey | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "thebes.configCluster" -}}
{{- $cluster := .Values.config.cluster -}}
{{- $set := include "thebes.objectName" (list . .Values.statefulSet "") -}}
{{- $service := include "thebes.objectName" (list . .Values.headlessService "-headless") -}}
name: {{ $cluster.name | default $set | quote }}
port: {{ $cluster.port }}
no_advertise: {{ $cluster.noAdvertise }}
routes:
  {{- range until (int (include "thebes.podCount" $)) }}
  - {{ printf "nats://%s-%d.%s:%d" $set . $service (int $cluster.port) | quote }}
  {{- end }}
{{- with $cluster.tls }}
{{- if .enabled }}
tls:
  cert_file: {{ printf "%s/%s" .dir .cert | quote }}
  key_file: {{ printf "%s/%s" .dir .key | quote }}
  ca_file: {{ printf "%s/%s" $.Values.tlsCA.dir $.Values.tlsCA.key | quote }}
  {{- with $.Values.tlsCA.crlKey }}
  crl_file: {{ printf "%s/%s" $.Values.tlsCA.dir . | quote }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The values of config.tiering as JSON, or {} if it is off. */}}
{{- define "thebes.tiering" -}}
{{- $tiering := mergeOverwrite (dict "dir" "/etc/nats-tiering" "key" "credentials") (.Values.config.tiering | default dict) -}}
{{- $tiering.enabled | empty | ternary dict $tiering | toJson -}}
{{- end }}

{{- /* The label of a pod that names its zone; empty if config.zones is off. */}}
{{- define "thebes.zoneLabel" -}}
{{- with .Values.config.zones }}{{ if .enabled }}{{ .label | default "topology.kubernetes.io/zone" }}{{ end }}{{ end -}}
{{- end }}

{{- define "thebes.configJetstream" -}}
{{- if include "thebes.zoneLabel" . }}
unique_tag: "zone:"
{{ end -}}
{{- with .Values.config.jetstream -}}
store_dir: {{ .fileStore.dir | quote }}
{{- with include "thebes.text" (.restored | default "") }}
restored: {{ . | quote }}
{{- end }}
{{- if regexMatch "^-?[0-9]+$" (include "thebes.text" .restoredSkip) }}
restored_skip: {{ include "thebes.text" .restoredSkip }}
{{- end }}
{{- if (.encryption | default dict).secretName }}
key_file: {{ printf "%s/%s" (include "thebes.storeKeyDir" $) (.encryption.key | default "key") | quote }}
{{- with .encryption.previousKey }}
prev_key_file: {{ printf "%s/%s" (include "thebes.storeKeyDir" $) . | quote }}
{{- end }}
{{- end }}
{{- if not .fileStore.enabled }}
max_file_store: 0
{{- else if .fileStore.maxSize }}
max_file_store: << {{ include "thebes.size" (list "fileStore.maxSize" .fileStore.maxSize) }} >>
{{- else if .fileStore.pvc.enabled }}
max_file_store: << {{ include "thebes.size" (list "fileStore.pvc.size" .fileStore.pvc.size) }} >>
{{- end }}
max_memory_store: {{ if .memoryStore.enabled }}<< {{ include "thebes.size" (list "memoryStore.maxSize" .memoryStore.maxSize) }} >>{{ else }}0{{ end }}
{{- end }}
{{- end }}

{{- /* A value as text. Helm reads numbers as floats, which it would print with an exponent. */}}
{{- define "thebes.text" -}}
{{ if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ toString . }}{{ end }}
{{- end }}

{{- /* A size for the configuration file, which has no fractions and exponents as Kubernetes has (1.5Gi, 2e9): these become bytes. Gets a list: name of
       the value below config.jetstream, the value. */}}
{{- define "thebes.size" -}}
{{- $text := include "thebes.text" (index . 1) -}}
{{- if regexMatch "^(?i)(-1|[0-9]+([kmgtpe](i|b|ib)?)?|[$][a-z0-9_]+)$" $text -}}
  {{- $text -}}
{{- else if include "thebes.bytes" $text -}}
  {{- include "thebes.bytes" $text -}}
{{- else -}}
  {{- fail (printf "config.jetstream.%s: expected a size such as 10Gi or 1.5Gi, found %q" (index . 0) $text) -}}
{{- end -}}
{{- end }}

{{- /* A size as a number of bytes; empty if the value is no size. */}}
{{- define "thebes.bytes" -}}
{{- $text := include "thebes.text" . -}}
{{- $number := regexFind "^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([eE][+-]?[0-9]+)?" $text -}}
{{- $unit := trimPrefix $number $text | lower -}}
{{- if and $number (regexMatch "^([kmgtpe](i|b|ib)?)?$" $unit) -}}
  {{- $bytes := float64 $number -}}
  {{- range until (get (dict "" 0 "k" 1 "m" 2 "g" 3 "t" 4 "p" 5 "e" 6) (trunc 1 $unit)) -}}
    {{- $bytes = mulf $bytes (gt (len $unit) 1 | ternary 1024 1000) -}}
  {{- end -}}
  {{- int64 $bytes -}}
{{- end -}}
{{- end }}

{{- /* Writes the members of a map in the syntax of the configuration file. Gets a list: the map, the indentation. */}}
{{- define "thebes.configMembers" -}}
{{- $indent := index . 1 -}}
{{- range $key, $value := index . 0 }}
{{ $indent }}
{{- if hasSuffix "$include" $key -}}
include {{ toRawJson $value }}
{{- else -}}
{{ regexMatch "^[A-Za-z0-9_]+$" $key | ternary $key (toRawJson $key) }}: {{ include "thebes.configValue" (list $value $indent) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "thebes.configValue" -}}
{{- $value := index . 0 -}}
{{- $indent := index . 1 -}}
{{- $deeper := printf "%s  " $indent -}}
{{- if kindIs "map" $value -}}
{ {{- include "thebes.configMembers" (list $value $deeper) }}
{{ $indent }}}
{{- else if kindIs "slice" $value -}}
[
{{- range $value }}
{{ $deeper }}{{ include "thebes.configValue" (list . $deeper) }}
{{- end }}
{{ $indent }}]
{{- else if and (kindIs "string" $value) (regexMatch "^<<.*>>$" $value) -}}
{{ $value | trimPrefix "<<" | trimSuffix ">>" | trim }}
{{- else -}}
{{ toRawJson $value }}
{{- end -}}
{{- end }}

{{- /* The part of the configuration that a running server cannot apply. A change of it replaces the pod. */}}
{{- define "thebes.configFixed" -}}
{{- include "thebes.fixedMembers" (list (include "thebes.config" . | fromYaml) (include "thebes.reloadable" . | fromYaml)) -}}
{{- end }}

{{- /* The members of a map that need a restart, as JSON. Unknown keys are among them, since a variable or an included file can set any key. Gets a
       list: the map, its part of thebes.reloadable. */}}
{{- define "thebes.fixedMembers" -}}
{{- $fixed := dict -}}
{{- $reloadable := index . 1 -}}
{{- range $key, $value := index . 0 -}}
  {{- $known := get $reloadable (lower $key) -}}
  {{- if and (kindIs "map" $known) (kindIs "map" $value) -}}
    {{- $inner := include "thebes.fixedMembers" (list $value $known) | fromJson -}}
    {{- if or $inner (not (get $known "$optional")) }}{{ $_ := set $fixed $key $inner }}{{ end -}}
  {{- else if not (kindIs "bool" $known) -}}
    {{- $_ := set $fixed $key $value -}}
  {{- end -}}
{{- end -}}
{{- toJson $fixed -}}
{{- end }}
