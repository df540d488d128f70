// SPDX-License-Identifier: Apache-2.0
// Changes of the cluster. The server does a long one in steps, so its request is repeated while the page is open.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h, redraw } from "../../lib/dom.js";
import { count, plural } from "../../lib/format.js";
import { confirm, formDialog } from "../../ui/dialog.js";
import { notice } from "../../ui/layout.js";
import { act, toast } from "../../ui/toast.js";
import { runConfirming } from "../station/loss.js";

const STEP_MS = 500;
const IDLE_STEPS_MAX = 60;

/** @type {Record<string, string>} */
const OBSTACLES = {
	recovering: "is being recovered.",
	starting: "has a replica that is still starting.",
	stopped: "has a replica that is stopped: see the logs of the nodes.",
	lost: "has no replica with data: bring a store back, or remove the stream.",
};

/** @param {AbortSignal} signal */
async function pause(signal) {
	redraw();
	await new Promise((resolve) => setTimeout(resolve, STEP_MS));
	if (signal.aborted) throw new Error("the console no longer follows the change: repeat it to continue");
}

/** @param {Api.ReplicatedStream} stream a row of cluster/streams */
export function stepDown({ stream, leader, replicas }) {
	/** @type {string[][]} */
	const candidates = replicas.filter((replica) => replica.online).map(({ name }) => [name, name]);
	return formDialog({
		title: `Move the leader of ${stream}`,
		description: `${leader} leads it now. No message is lost.`,
		submit: "Move",
		fields: [{ name: "node", label: "New leader", type: "select", options: [["", "Any other replica"], ...candidates] }],
		command: ({ node }) => command("cluster step-down", [stream, node || null]),
		run: ({ node }) => send("POST", path("stations/{station}/step-down", stream), { body: { node: node || undefined } }),
		done: `${leader} has stepped down`,
	});
}

/** @type {(node: string, signal: AbortSignal) => Promise<boolean>} */
export function removeNode(node, signal) {
	/** @type {Api.NodeRemoval | undefined} */
	let progress;
	return formDialog({
		title: `Remove node ${node}?`,
		description: "Its replicas are first filled on other nodes. It can join again only with an empty store.",
		submit: "Remove",
		danger: true,
		fields: [
			{ name: "typed", label: `Type ${node} to confirm`, mono: true, check: (text) => text !== node && "This is not the name." },
		],
		extra: () =>
			progress?.remaining &&
			notice(
				"info",
				`${plural(progress.remaining, "replica")} still to move`,
				progress.waits_for && `Waiting for ${progress.waits_for}.`,
			),
		command: command("cluster remove", [node], { yes: true }),
		run: async () => {
			while ((progress = await send("DELETE", path("cluster/nodes/{node}", node)))?.remaining) await pause(signal);
		},
		done: `No stream needs ${node} any more. Stop it, and delete its store.`,
	});
}

/** @param {Api.GroupRecovery} group */
function loss(group) {
	const name = group.catalogue
		? "The catalogue"
		: `Stream ${group.stream}${group.account === "$G" ? "" : ` of account ${group.account}`}`;
	if (group.state !== "no_majority") return notice("info", "", `${name} ${OBSTACLES[group.state] ?? group.state}`);
	const { lost = 0, unreachable_removed: removed = [] } = group;
	const ranges = (group.lost_ranges ?? []).map(({ first, last }) => (last > first ? `${first} to ${last}` : first));
	return notice(
		"warn",
		`${name} can continue from its replica on ${group.node}`,
		group.catalogue
			? "Streams that were created, changed or removed while that node was behind may be as before."
			: `Messages after sequence ${count(group.last_seq)} may be missing, and their sequences are used again.`,
		lost > 0 && `Damaged on every replica, and lost: ${plural(lost, "message")}, sequence ${ranges.join(", ")}.`,
		group.damaged && group.lost === undefined && "That replica is damaged: what cannot be read from it is lost too.",
		removed.length > 0 &&
			`The removed node ${removed.join(", ")} does not answer, and may still lead. Reconnect it, or stop it for good, first.`,
	);
}

/** @type {(acceptsLoss: boolean, skips?: boolean) => Promise<Api.GroupRecovery[]>} */
const recoveryStep = async (acceptsLoss, skips = true) =>
	(await send("POST", "cluster/recover", { body: { accept_loss: acceptsLoss, skip_sequences: skips ? -1 : 0 } })).groups;

/** Reports what a recovery would lose, and recovers when the user accepts that. @param {AbortSignal} signal */
export async function recoverCluster(signal) {
	/** @type {Api.GroupRecovery[]} */
	let groups = [];
	const isReported = await act(async () => {
		while ((groups = await recoveryStep(false)).some((group) => group.checking)) await pause(signal);
	});
	if (!isReported) return;
	if (!groups.length) return toast("Every stream has a majority: there is nothing to recover", { command: command("cluster recover") });
	await formDialog({
		title: "Recover from the loss of a majority",
		description: "Never start a lost store again afterwards: two of them would be a majority of the old cluster.",
		submit: "Recover",
		danger: true,
		wide: true,
		fields: [
			{ name: "skips", label: "Skip sequences, so that watchers and ordered consumers get all new messages", type: "checkbox", value: true },
			{
				name: "accepts",
				label: "I accept this loss",
				type: "checkbox",
				check: (_, { accepts }) => !accepts && "Nothing is recovered without this.",
			},
		],
		extra: () => h("div.stack", groups.map(loss)),
		command: ({ skips }) => command("cluster recover", [], { "accept-loss": true, "skip-sequences": skips ? undefined : "0" }),
		run: async ({ skips }) => {
			for (let idle = 0; idle < IDLE_STEPS_MAX; await pause(signal)) {
				const before = groups.length;
				groups = await recoveryStep(true, Boolean(skips));
				if (!groups.length) return;
				if (groups.every(({ state }) => state === "lost" || state === "stopped"))
					throw new Error("not everything could be recovered");
				idle = groups.length < before || groups.some((group) => group.state === "recovering" || group.checking) ? 0 : idle + 1;
			}
			throw new Error("the recovery makes no progress: see the logs of the nodes");
		},
		done: "Recovered. The other replicas are being refilled.",
	});
}

/** @param {string} reason */
export const recoverCatalogue = (reason) =>
	confirm({
		title: "Recover the catalogue?",
		text: `${reason} Stations, groups, schemas and users may then be as before their last changes.`,
		submit: "Accept the loss",
		danger: true,
		command: command("catalogue recover", [], { "accept-loss": true }),
		run: () => send("POST", "catalogue/recover", { body: { accept_loss: true } }),
		done: "The catalogue is recovered. Restart the server now.",
	});

export const foundCluster = () =>
	confirm({
		title: "Found the cluster now?",
		text: "The connected nodes, at least three, found it; the others join when they start. Do not do this if a missing node has the store of an earlier cluster.",
		submit: "Found the cluster",
		danger: true,
		command: command("cluster init", [], { yes: true }),
		run: () => send("POST", "cluster/init"),
		done: "The cluster is being founded",
	});

export const finishUpgrade = () =>
	confirm({
		title: "Finish the upgrade?",
		text: "The stores then use the format of the new version, and the older version cannot be started on them.",
		submit: "Finish",
		danger: true,
		command: command("cluster finish-upgrade"),
		run: () =>
			runConfirming("the cluster", command("cluster finish-upgrade", [], { yes: true }), (query) => send("POST", "cluster/finish-upgrade", { query }), {
				wording: { title: "Change these flows?", submit: "Finish" },
			}),
		done: "The upgrade is being finished",
	});
