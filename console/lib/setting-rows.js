// SPDX-License-Identifier: Apache-2.0
// The CMake target `generate` makes this file from station_settings.def and group_settings.def.

/** @type {import("./settings.js").Setting[]} */
export const STATION_SETTINGS = [
	{ name: "partitions", type: "number", fallback: "1", label: "Partitions", hint: "Order is kept within a partition.", isFixed: true },
	{ name: "replicas", type: "number", fallback: "auto", label: "Replicas", hint: "Auto is 3 from three nodes on. They survive the loss of a node." },
	{ name: "storage", type: "word", fallback: "file", label: "Storage", words: "file|memory", choices: "Files|Memory", isFixed: true },
	{ name: "compression", type: "word", fallback: "none", label: "Compression", hint: "Always saves space with text, and costs CPU time.", words: "none|s2", choices: "Automatic|Always" },
	{ name: "acks", type: "word", fallback: "synced", label: "Acknowledge messages", hint: "Early is faster, but a crash can lose the last acknowledged messages.", words: "synced|early", choices: "When they are on disk|Early" },
	{ name: "protect", type: "flag", fallback: "on", label: "Deletion protection", hint: "A change that removes data is refused unless it is confirmed, also from NATS clients." },
	{ name: "retention", type: "word", fallback: "forever", label: "Keep messages", words: "age|messages|bytes|ack|key|forever", choices: "For a time|Up to a number|Up to a size|Until all groups acknowledge|The last one of each key|For ever" },
	{ name: "needs_group", type: "flag", fallback: "on", label: "Refuse messages that no group would get", hint: "Otherwise they are confirmed, and dropped.", needs: "retention", needsWord: "ack" },
	{ name: "keep_finished", type: "duration", fallback: "0s", label: "Keep finished jobs for", hint: "With their results, and without their payloads. 0s is off.", example: "24h", needs: "retention", needsWord: "ack" },
	{ name: "max_age", type: "duration", fallback: "0s", label: "Maximum age", example: "7d", needs: "retention", needsWord: "age" },
	{ name: "max_msgs", type: "number", fallback: "0", label: "Maximum number", needs: "retention", needsWord: "messages" },
	{ name: "max_bytes", type: "size", fallback: "0", label: "Maximum size", example: "10GiB", needs: "retention", needsWord: "bytes" },
	{ name: "tombstone_age", type: "duration", fallback: "7d", label: "Keep tombstones for", hint: "A message with an empty payload deletes its key. It also stays until all groups have acknowledged it.", needs: "retention", needsWord: "key" },
	{ name: "by_name", type: "flag", fallback: "", label: "One stream for NATS clients", hint: "They use the station by name, as a subject and as a stream." },
	{ name: "priorities", type: "flag", fallback: "", label: "Priorities", hint: "Urgent messages overtake the others. There are five levels." },
	{ name: "pause_schedules", type: "flag", fallback: "", label: "Pause schedules", hint: "Delayed messages, recurring jobs and schedules wait." },
	{ name: "subjects", type: "texts", fallback: "", label: "Additional subjects", hint: "Separated by commas.", example: "shop.orders.>" },
	{ name: "dedup", type: "duration", fallback: "2m", label: "Remember ids for" },
	{ name: "dedup_content", type: "duration", fallback: "0s", label: "Remember payloads for" },
	{ name: "default_max_deliveries", type: "number", fallback: "0", label: "Maximum deliveries of new groups", example: "No limit" },
	{ name: "default_retry_delay", type: "durations", fallback: "", label: "Retry delays of new groups", example: "10s,1m,10m" },
	{ name: "dead_letters", type: "word", fallback: "failed", label: "Dead letters", hint: "With expired messages, a full DLQ discards its oldest letters.", words: "failed|all|off", choices: "Failed messages|Failed and expired messages|None" },
	{ name: "dls_max_age", type: "duration", fallback: "0s", label: "Keep dead letters for", hint: "0s keeps them until they are removed.", needs: "dead_letters" },
	{ name: "dls_max_count", type: "number", fallback: "100000", label: "Dead letters of a partition", needs: "dead_letters" },
	{ name: "dls_max_bytes", type: "size", fallback: "1GiB", label: "Their maximum size", needs: "dead_letters" },
	{ name: "dls_full", type: "word", fallback: "hold", label: "When they are full", words: "discard|hold", choices: "Discard the oldest|Hold failed messages until there is room", needs: "dead_letters" },
	{ name: "tier", type: "text", fallback: "", label: "Tier", hint: "Older messages move to its bucket. It cannot be changed later." },
	{ name: "local_max_age", type: "duration", fallback: "0s", label: "Keep on the disks for", example: "1h", needs: "tier" },
	{ name: "local_max_bytes", type: "size", fallback: "0", label: "Keep on the disks at most", needs: "tier" },
	{ name: "lineage", type: "flag", fallback: "", label: "Record the producer of each message", hint: "The journey of a message then names it." },
	{ name: "http_headers", type: "text", fallback: "", label: "HTTP headers to keep", hint: "Of webhooks, so that flows can route by them. Separated by commas.", example: "X-GitHub-Event" },
	{ name: "batches", type: "word", fallback: "off", label: "Batches", hint: "All messages of an atomic batch are stored, or none.", words: "off|atomic|fast|all", choices: "None|Atomic|Fast|Atomic and fast" },
	{ name: "counters", type: "flag", fallback: "", label: "Each subject is a counter", hint: "Messages add to it with the header Nats-Incr.", isFixed: true },
];

/** @type {import("./settings.js").Setting[]} */
export const GROUP_SETTINGS = [
	{ name: "ack_wait", type: "duration", fallback: "30s", label: "Ack wait", hint: "A message without an ack is then delivered again." },
	{ name: "auto_renew", type: "duration", fallback: "0s", label: "Job timeout", hint: "The server renews a job's lease for so long while its worker is connected. 0s is off.", example: "30m" },
	{ name: "retry_delay", type: "durations", fallback: "", label: "Retry delays", hint: "The wait after each nak or missed ack. The last one repeats.", example: "10s,1m,10m" },
	{ name: "backoff", type: "durations", fallback: "", label: "Backoff", hint: "An ack wait for each delivery, as in JetStream. A nak skips it.", example: "10s,1m,10m" },
	{ name: "max_deliveries", type: "number", fallback: "0", label: "Maximum deliveries", hint: "The message then becomes a dead letter.", example: "No limit" },
	{ name: "ordered_by", type: "text", fallback: "none", label: "One message at a time" },
	{ name: "per_key", type: "number", fallback: "0", label: "Running jobs of one key", hint: "A key at its limit holds up no other. 0 is no limit.", example: "No limit" },
	{ name: "rate", type: "text", fallback: "", label: "Rate", hint: "Deliveries to all members together, such as 100/s, 30/m or 10/h.", example: "100/s" },
	{ name: "where", type: "text", fallback: "", label: "Only messages where", hint: "A condition in SQL on subject, header['Name'] and payload. The group skips and acknowledges other messages.", example: "payload.total > 100" },
];
