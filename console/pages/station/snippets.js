// SPDX-License-Identifier: Apache-2.0
// Programs that produce to a station and consume from it, with this server's address filled in.

import { path, url } from "../../lib/api.js";
import { command, quote } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { session } from "../../lib/session.js";
import { codeBlock } from "../../ui/code.js";
import { segmented } from "../../ui/controls.js";
import { openDialog } from "../../ui/dialog.js";
import { subjectOf } from "./describe.js";

const PAYLOAD = '{"hello": "world"}';
const GROUP = "workers";

/** @typedef {{ name: string, stream: string, subject: string, isStation: boolean, server: string, login: "user" | "token" | "none" }} Target */

/** A string in JSON is also one in Python, JavaScript and Go. */
const literal = JSON.stringify;

/** @param {Target} target */
function curl({ name, subject, isStation, login }) {
	const base = new URL(url(path`stations/${name}`), location.href).href;
	const credentials = { user: ` -u ${quote(`${session.user}:`)}"$THEBES_PASSWORD"`, token: ' -H "Authorization: Bearer $THEBES_TOKEN"', none: "" }[login];
	return `# Returns when the message is on disk.
curl${credentials} ${quote(`${base}/messages${isStation ? "" : path`?subject=${subject}`}`)} \\
  -d '${PAYLOAD}'

# Receives messages as the group ${GROUP}, and acknowledges them at once.
curl${credentials} ${quote(`${base}/groups/${GROUP}/consume`)} \\
  -H 'Content-Type: application/json' -d '{"limit": 10, "wait": "1s", "ack": true}'`;
}

/** @param {Target} target */
function shell({ name, subject, isStation, server, login }) {
	return `export THEBES_URL=${quote(server)}${login === "user" ? ` THEBES_USER=${quote(session.user)}` : ""}
${isStation ? command("produce", [name, PAYLOAD]) : command("request", [subject, PAYLOAD])}
${command("consume", [name], { group: GROUP })}`;
}

/** @param {Target} target */
function python({ stream, subject, server, login }) {
	const credentials = { user: `, user=${literal(session.user)}, password=os.environ["THEBES_PASSWORD"]`, token: ', token=os.environ["THEBES_TOKEN"]', none: "" };
	return `# pip install nats-py
import asyncio${login === "none" ? "" : ", os"}
import nats

async def main():
    nc = await nats.connect(${literal(server)}${credentials[login]})
    js = nc.jetstream()
    await js.publish(${literal(subject)}, b'${PAYLOAD}')

    group = await js.pull_subscribe("", durable="${GROUP}", stream=${literal(stream)})
    for message in await group.fetch(1):
        print(message.data.decode())
        await message.ack()
    await nc.close()

asyncio.run(main())`;
}

/** @param {Target} target */
function javascript({ stream, subject, server, login }) {
	const credentials = { user: `, user: ${literal(session.user)}, pass: process.env.THEBES_PASSWORD`, token: ", token: process.env.THEBES_TOKEN", none: "" };
	return `// npm install @nats-io/transport-node @nats-io/jetstream
import { connect } from "@nats-io/transport-node";
import { jetstream } from "@nats-io/jetstream";

const nc = await connect({ servers: ${literal(server)}${credentials[login]} });
const js = jetstream(nc);
await js.publish(${literal(subject)}, '${PAYLOAD}');

const manager = await js.jetstreamManager();
await manager.consumers.add(${literal(stream)}, { durable_name: "${GROUP}", ack_policy: "explicit" });
const group = await js.consumers.get(${literal(stream)}, "${GROUP}");
const message = await group.next();
console.log(message.string());
await message.ackAck();
await nc.close();`;
}

/** @param {Target} target */
function golang({ stream, subject, server, login }) {
	const credentials = { user: `, nats.UserInfo(${literal(session.user)}, os.Getenv("THEBES_PASSWORD"))`, token: ', nats.Token(os.Getenv("THEBES_TOKEN"))', none: "" };
	return `// go get github.com/nats-io/nats.go
package main

import (
	"context"
	"fmt"${login === "none" ? "" : '\n\t"os"'}

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	nc := must(nats.Connect(${literal(server)}${credentials[login]}))
	defer nc.Close()
	js := must(jetstream.New(nc))
	must(js.Publish(ctx, ${literal(subject)}, []byte(\`${PAYLOAD}\`)))

	group := must(js.CreateOrUpdateConsumer(ctx, ${literal(stream)}, jetstream.ConsumerConfig{Durable: "${GROUP}"}))
	message := must(group.Next())
	fmt.Println(string(message.Data()))
	message.DoubleAck(ctx)
}`;
}

const LANGUAGES = [
	{ id: "curl", label: "curl", print: curl },
	{ id: "python", label: "Python", print: python, isNats: true },
	{ id: "javascript", label: "JavaScript", print: javascript, isNats: true },
	{ id: "go", label: "Go", print: golang, isNats: true },
	{ id: "shell", label: "thebes", print: shell },
];

/** @param {any} station @param {string | undefined} chosen @param {(language: string) => void} onChoice */
export function snippets(station, chosen, onChoice) {
	const language = LANGUAGES.find(({ id }) => id === chosen) ?? LANGUAGES[0];
	const login = session.login === "anonymous" ? "none" : session.user ? "user" : "token";
	const target = { name: station.station, stream: station.partitions[0].stream, subject: subjectOf(station), isStation: station.is_station };
	const notes = [
		login !== "none" && `Set ${login === "user" ? "THEBES_PASSWORD" : "THEBES_TOKEN"} in the environment first.`,
		language.isNats && station.partitions.length > 1 && "Each partition is a stream of its own; this code uses the first.",
	].filter(Boolean);
	return [
		h("div.row", segmented("Language", LANGUAGES.map(({ id, label }) => [id, label]), language.id, onChoice)),
		codeBlock(language.print({ ...target, server: session.client_urls[0], login }), { label: `Code for ${language.label}`, isProgram: true }),
		notes.length > 0 && h("p.muted.small", notes.join(" ")),
	];
}

/** @param {any} station */
export function showCode(station) {
	let language = "";
	return openDialog({ title: `Connect to ${station.station}`, wide: true }, () => snippets(station, language, (id) => (language = id)));
}
