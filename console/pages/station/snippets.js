// SPDX-License-Identifier: Apache-2.0
// Programs that produce to a station and consume from it, with this server's address filled in.
// They take one message at a time from each partition, send heartbeats while they handle it, and end when none is left.
// Where they could take the jobs of real workers, they only produce, until the user asks for more.

import { path, queryString, url } from "../../lib/api.js";
import { command, quote } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { session } from "../../lib/session.js";
import { codeBlock } from "../../ui/code.js";
import { segmented } from "../../ui/controls.js";
import { openDialog } from "../../ui/dialog.js";
import { notice } from "../../ui/layout.js";
import { subjectOf } from "./describe.js";

const PAYLOAD = '{"hello": "world"}';
const SAMPLE_GROUP = "workers";
/** The programs run one member for each partition, and list only so many. */
const STREAMS_MAX = 8;
const GROUP_FIRST = "The group comes first: a station with retention ack keeps nothing without one.";

/**
 * @typedef {{ name: string, streams: string[], subject: string, isStation: boolean, needsGroup: boolean, server: string,
 *   login: "user" | "token" | "none", group: string }} Target without a group, a program only produces
 */

/** A string in JSON is also one in Python, JavaScript and Go. */
const literal = JSON.stringify;

/** Returns the elements of a program's list of streams, and a comment on that list. @param {string[]} streams */
function streamList(streams) {
	const partial = `These are the first ${STREAMS_MAX} of ${streams.length}: add the others.`;
	const use = streams.length > STREAMS_MAX ? partial : "This program writes to the first, and reads all.";
	return { list: streams.slice(0, STREAMS_MAX).map((stream) => literal(stream)).join(", "), remark: `Each partition is a stream. ${use}` };
}

/** Returns the group's name in the JetStream API. @param {string} group */
const consumerOf = (group) => literal(group.replaceAll(".", "#"));

/** @param {Target} target */
function curl({ name, subject, isStation, needsGroup, login, group }) {
	const base = new URL(url(path("stations/{station}", name)), location.href).href;
	const credentials = { user: ` -u ${quote(`${session.user}:`)}"$THEBES_PASSWORD"`, token: ' -H "Authorization: Bearer $THEBES_TOKEN"', none: "" }[login];
	const consume = (/** @type {string} */ body) => `curl${credentials} ${quote(`${base}/groups/${encodeURIComponent(group)}/consume`)} \\
  -H 'Content-Type: application/json' -d '${body}'`;
	const produce = `# Returns when the message is on disk.
curl${credentials} ${quote(`${base}/messages${isStation ? "" : queryString({ subject })}`)} \\
  -d '${PAYLOAD}'`;
	if (!group) return produce;
	return `${needsGroup ? `# ${GROUP_FIRST} Consuming creates it.\n${consume('{"ack": true}')}\n\n` : ""}${produce}

# Receives messages, and acknowledges them at once.
${consume('{"limit": 10, "wait": "1s", "ack": true}')}`;
}

/** @param {Target} target */
function shell({ name, subject, isStation, needsGroup, server, login, group }) {
	const consume = command("consume", [name], { group });
	return `export THEBES_URL=${quote(server)}${login === "user" ? ` THEBES_USER=${quote(session.user)}` : ""}
${needsGroup ? `# ${GROUP_FIRST} Consuming creates it.\n${consume}\n` : ""}${isStation ? command("produce", [name, PAYLOAD]) : command("request", [subject, PAYLOAD])}${group && `\n${consume}`}`;
}

/** @param {Target} target */
function python({ streams, subject, server, login, group }) {
	const { list, remark } = streamList(streams);
	const credentials = { user: `, user=${literal(session.user)}, password=os.environ["THEBES_PASSWORD"]`, token: ', token=os.environ["THEBES_TOKEN"]', none: "" };
	const join = `${streams.length > 1 ? `    # ${remark}\n` : ""}    streams = [${list}]
    members = [await js.pull_subscribe("", durable=${consumerOf(group)}, stream=stream) for stream in streams]
`;
	const worker = `
def handle(message):  # runs in a thread, so it may block
    print(message.data.decode())

async def consume(nc, member):
    while not nc.is_closed:
        try:
            group = await member.consumer_info()  # fetch only while the server answers
            if group.num_pending == 0:  # remove this to wait for new messages
                return
            [message] = await member.fetch(1, timeout=2)
        except (asyncio.TimeoutError, nats.errors.Error):  # no message, or an outage
            await asyncio.sleep(0.1)
            continue

        work = asyncio.create_task(asyncio.to_thread(handle, message))
        while not work.done():
            await message.in_progress()  # keeps the message from other members
            await asyncio.wait([work], timeout=group.config.ack_wait / 3)
        await work  # after an exception, the message is delivered again
        await message.ack()
`;
	const work = `
    await asyncio.gather(*(consume(nc, member) for member in members))
`;
	return `# pip install nats-py
import asyncio${login === "none" ? "" : ", os"}
import nats
${group && worker}
async def main():
    nc = await nats.connect(${literal(server)}${credentials[login]}${group && ", max_reconnect_attempts=-1"})
    js = nc.jetstream()
${group && join}
    await js.publish(${literal(subject)}, b'${PAYLOAD}')
${group && work}    await nc.close()

asyncio.run(main())`;
}

/** @param {Target} target */
function javascript({ streams, subject, server, login, group }) {
	const { list, remark } = streamList(streams);
	const credentials = { user: `, user: ${literal(session.user)}, pass: process.env.THEBES_PASSWORD`, token: ", token: process.env.THEBES_TOKEN", none: "" };
	const join = `const { consumers } = await js.jetstreamManager();
${streams.length > 1 ? `// ${remark}\n` : ""}const streams = [${list}];
for (const stream of streams) {
  await consumers.info(stream, ${consumerOf(group)}).catch((error) => {
    if (error.code !== JetStreamApiCodes.ConsumerNotFound) throw error;
    return consumers.add(stream, { durable_name: ${consumerOf(group)}, ack_policy: "explicit" });
  });
}
`;
	const worker = `
// Move blocking work to a worker thread: it would stop the heartbeats.
async function handle(message) {
  console.log(message.string());
}

// Repeats a request until it succeeds, which outlasts an outage.
async function retry(request) {
  for (;;) {
    try {
      return await request();
    } catch (error) {
      if (nc.isClosed()) throw error;
      await new Promise((resolve) => setTimeout(resolve, 1000));
    }
  }
}

async function consume(stream) {
  const member = await retry(() => js.consumers.get(stream, ${consumerOf(group)}));
  for (;;) {
    const group = await retry(() => member.info());
    if (group.num_pending === 0) return; // remove this to wait for new messages
    const message = await retry(() => member.next({ expires: 2000 }));
    if (!message) continue;

    // Heartbeats keep the message from other members.
    const heartbeat = setInterval(() => message.working(), group.config.ack_wait / 1e6 / 3);
    try {
      await handle(message); // after an exception, the message is delivered again
      await retry(() => member.info()); // the client discards an ack while it is disconnected
      message.ack();
    } finally {
      clearInterval(heartbeat);
    }
  }
}
`;
	const work = `
await Promise.all(streams.map(consume));
`;
	return `// npm install @nats-io/transport-node @nats-io/jetstream
import { connect } from "@nats-io/transport-node";
import { jetstream${group && ", JetStreamApiCodes"} } from "@nats-io/jetstream";
${group && worker}
const nc = await connect({ servers: ${literal(server)}${credentials[login]}${group && ", maxReconnectAttempts: -1"} });
const js = jetstream(nc);
${group && join}
await js.publish(${literal(subject)}, '${PAYLOAD}');
${group && work}await nc.close();`;
}

/** @param {Target} target */
function golang({ streams, subject, server, login, group }) {
	const { list, remark } = streamList(streams);
	const credentials = { user: `, nats.UserInfo(${literal(session.user)}, os.Getenv("THEBES_PASSWORD"))`, token: ', nats.Token(os.Getenv("THEBES_TOKEN"))', none: "" };
	const join = `${streams.length > 1 ? `\t// ${remark}\n` : ""}	streams := []string{${list}}
	var members []jetstream.Consumer
	for _, stream := range streams {
		member, err := js.Consumer(ctx, stream, ${consumerOf(group)})
		if errors.Is(err, jetstream.ErrConsumerNotFound) {
			member, err = js.CreateConsumer(ctx, stream, jetstream.ConsumerConfig{Durable: ${consumerOf(group)}})
		}
		members = append(members, must(member, err))
	}
`;
	const worker = `
func handle(message jetstream.Msg) {
	fmt.Println(string(message.Data()))
}

func consume(ctx context.Context, member jetstream.Consumer) {
	for {
		group, err := member.Info(ctx)
		if errors.Is(err, nats.ErrConnectionClosed) {
			panic(err)
		} else if err != nil { // an outage
			time.Sleep(time.Second)
			continue
		}
		if group.NumPending == 0 { // remove this to wait for new messages
			return
		}
		message, err := member.Next(jetstream.FetchMaxWait(2 * time.Second))
		if err != nil { // no message, or an outage
			time.Sleep(100 * time.Millisecond)
			continue
		}

		done := make(chan struct{})
		go func() { handle(message); close(done) }()
		for running := true; running; {
			select {
			case <-done:
				running = false
			case <-time.After(group.Config.AckWait / 3):
				message.InProgress() // keeps the message from other members
			}
		}
		message.Ack() // or Nak(), to get it again
	}
}
`;
	const work = `
	var consumers sync.WaitGroup
	for _, member := range members {
		consumers.Go(func() { consume(ctx, member) })
	}
	consumers.Wait()
`;
	const imports = ["context", ...(group ? ["errors", "fmt", "sync", "time"] : [])];
	if (login !== "none") imports.push("os");
	return `// go get github.com/nats-io/nats.go
package main

import (
${imports.sort().map((name) => `\t"${name}"`).join("\n")}

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
${group && worker}
func main() {
	ctx := context.Background()
	nc := must(nats.Connect(${literal(server)}${credentials[login]}${group && ", nats.MaxReconnects(-1)"}))
	defer nc.Close()
	js := must(jetstream.New(nc))
${group && join}
	must(js.Publish(ctx, ${literal(subject)}, []byte(\`${PAYLOAD}\`)))
${group && work}}`;
}

const LANGUAGES = [
	{ id: "curl", label: "curl", print: curl },
	{ id: "python", label: "Python", print: python },
	{ id: "javascript", label: "JavaScript", print: javascript },
	{ id: "go", label: "Go", print: golang },
	{ id: "shell", label: "thebes", print: shell },
];

/** Returns the group whose jobs a program would take from its real workers, or "". @param {Api.Station} station */
function groupInUse({ groups = [], settings, messages }) {
	const names = groups.map(({ group }) => group).filter((name) => !name.includes("~"));
	if (names.includes(SAMPLE_GROUP)) return SAMPLE_GROUP;
	if (settings.retention !== "ack") return "";
	return names[0] ?? (messages > 0 ? SAMPLE_GROUP : "");
}

/** @typedef {{ language?: string, takesJobs?: boolean }} Choice */

/** @param {Api.Station} station @param {Choice} choice @param {(choice: Choice) => void} onChoice */
export function snippets(station, choice, onChoice) {
	const language = LANGUAGES.find(({ id }) => id === choice.language) ?? LANGUAGES[0];
	const inUse = groupInUse(station);
	const isByName = station.settings.by_name;
	const login = session.login === "anonymous" ? "none" : session.user ? "user" : "token";
	const target = {
		name: station.station,
		streams: isByName ? [station.station.replaceAll(".", "#")] : station.partitions.map((partition) => partition.stream),
		subject: isByName ? station.station : subjectOf(station),
		isStation: station.is_station,
		needsGroup: !inUse && station.settings.retention === "ack",
		group: inUse ? (choice.takesJobs ? inUse : "") : SAMPLE_GROUP,
	};
	const parts = /** @type {[string, string][]} */ ([["produce", "Produce"], ["work", "Produce and consume"]]);
	return [
		h(
			"div.row",
			segmented("Language", LANGUAGES.map(({ id, label }) => [id, label]), language.id, (id) => onChoice({ ...choice, language: id })),
			inUse && segmented("Program", parts, choice.takesJobs ? "work" : "produce", (part) => onChoice({ ...choice, takesJobs: part === "work" })),
		),
		inUse && choice.takesJobs && notice("warn", "", `This code acknowledges the waiting messages of the group ${inUse}. Its other members will not get them.`),
		codeBlock(language.print({ ...target, server: session.client_urls[0], login }), { label: `Code for ${language.label}`, isProgram: true }),
		login !== "none" && h("p.muted.small", `Set ${login === "user" ? "THEBES_PASSWORD" : "THEBES_TOKEN"} in the environment first.`),
	];
}

/** @param {Api.Station} station */
export function showCode(station) {
	/** @type {Choice} */
	let choice = {};
	return openDialog({ title: `Connect to ${station.station}`, wide: true }, () => snippets(station, choice, (next) => (choice = next)));
}
