// SPDX-License-Identifier: Apache-2.0
// Runs in the browser before the console, for test_console_crawl.py: opens pages, and tries each action that they offer.
// A request that would change something is recorded instead of sent, so that all users find the same objects.

/** @typedef {{ action: string, method: string, url: string, headers: object, body: string | null }} Change */

(() => {
	const VIEWS_MAX = 8;
	/** Links with only these parameters show the same view again. */
	const SAME_VIEW = ["sort", "order", "offset", "after", "range", "until"];
	const NO_ACTIONS = /^(Download|Try again|Refresh|Earlier|Later|Dismiss)$/;

	/** @type {Set<string>} */
	const faults = new Set();
	/** @type {Change[]} */
	const changes = [];
	/** @type {Set<string>} */
	const tried = new Set();
	/** @type {Set<string>} The requests of this page that have had an answer. The crawler does not wait for their refreshes. */
	const answered = new Set();
	let pending = 0;
	let action = "";

	// The console draws at once, without waiting for the screen.
	window.requestAnimationFrame = (draw) => setTimeout(draw);

	const send = window.fetch;
	window.fetch = async (url, init = {}) => {
		const { method = "GET", headers } = init;
		const body = typeof init.body === "string" ? init.body : null;
		const id = `${method} ${url} ${body}`;
		const cause = action;
		if (cause && method !== "GET" && !answered.has(id) && !/dry_run("?:|=)true/.test(id)) {
			changes.push({ action: cause, method, url, headers, body });
			return Response.json({ error: { message: "held back by the test" } }, { status: 400 });
		}
		const isFirst = !answered.has(id) && !/v1\/(login|session)$/.test(url);
		pending += isFirst;
		try {
			const response = await send(url, init);
			await response.clone().arrayBuffer();
			if (cause && isFirst && response.status === 403) faults.add(`${cause}: ${method} ${url} is refused`);
			answered.add(id);
			return response;
		} finally {
			pending -= isFirst;
		}
	};

	/** @param {string} selector @param {ParentNode} [scope] */
	const all = (selector, scope = document) => [...scope.querySelectorAll(selector)];
	/** @param {Element} element */
	const labelOf = (element) => element.getAttribute("aria-label") ?? element.textContent;

	/** Waits until nothing is loading, and then checks the text. @param {string} place */
	async function look(place) {
		for (let quiet = 0; quiet < 3; ) {
			await new Promise(requestAnimationFrame);
			const isLoading = pending > 0 || !document.querySelector("main .page") || document.querySelector(".skeleton");
			quiet = isLoading ? 0 : quiet + 1;
			if (isLoading) await new Promise((resolve) => setTimeout(resolve, 20));
		}
		const attributes = all("[title], [aria-label], a[href], svg [d]").flatMap((each) => [...each.attributes].map(({ value }) => value));
		const texts = all("body *").flatMap((each) => [...each.childNodes].map(({ nodeValue }) => nodeValue));
		const text = [...texts, ...all("input, textarea").map(({ value }) => value), ...attributes].join("\n");
		const [wrong] = /.{0,40}(\bundefined\b|NaN|\[object Object\]).{0,40}/.exec(text) ?? [];
		if (!document.querySelector("h1")) faults.add(`${place} has no heading`);
		if (wrong) faults.add(`${place} shows "${wrong}"`);
	}

	/** @param {string} link */
	async function open(link) {
		if (location.hash !== link) {
			answered.clear();
			await new Promise((resolve) => {
				addEventListener("hashchange", resolve, { once: true });
				location.hash = link;
			});
		}
		await look(link);
	}

	/** Fills the empty fields that `values` names, and a name that confirms. @param {Element} scope @param {Record<string, string>} values */
	function fill(scope, values) {
		for (const input of all(".field :is(input, textarea)", scope)) {
			const isNeeded = input.ariaRequired || input.name === "repeated";
			const value = /^Type (.+) to confirm$/.exec(input.labels[0]?.textContent)?.[1] ?? (isNeeded && values[input.name]);
			if (!value || input.value) continue;
			input.value = value;
			input.dispatchEvent(new Event("input", { bubbles: true }));
		}
	}

	/** @param {string} link @param {HTMLElement} button @param {Record<string, string>} values */
	async function press(link, button, values) {
		action = `${link}, ${labelOf(button)}`;
		fill(document.querySelector("main"), values);
		button.click();
		await look(action);
		const dialog = document.querySelector("dialog[open]");
		if (dialog) {
			fill(dialog, values);
			dialog.querySelector("[type=submit]")?.click();
			await look(action);
		}
		for (const each of all("dialog[open]").reverse()) each.close();
		action = "";
		await open(link);
	}

	/** Presses the buttons and menu items that this user has not yet tried here. @param {string} link @param {Record<string, string>} values */
	async function pressAll(link, values) {
		/** @param {Element} button */
		const idOf = (button) => `${link.split("?")[0]} ${link.includes("?") && Boolean(button.closest(".detail-pane"))} ${labelOf(button)}`;
		/** @param {Element} button */
		const isNew = (button) => !tried.has(idOf(button)) && !button.closest(".command, .segmented, .pager") && !NO_ACTIONS.test(labelOf(button));
		for (let button; (button = all("main button:enabled:not([popovertarget])").find(isNew)); ) {
			tried.add(idOf(button));
			await press(link, button, values);
		}
	}

	/** Returns a link to each other view of the page: its tabs, and one detail of each kind. @param {string} path */
	function viewsOf(path) {
		/** @type {Map<string, string>} */
		const views = new Map();
		for (const { hash } of all("main a[href]").filter(({ hash }) => hash?.startsWith(`${path}?`))) {
			const query = new URLSearchParams(hash.slice(path.length));
			const kind = query.get("tab") ?? [...query.keys()].filter((name) => !SAME_VIEW.includes(name)).join();
			if (kind && !views.has(kind)) views.set(kind, hash);
		}
		return [...views.values()].slice(0, VIEWS_MAX);
	}

	/** @param {string[]} paths @param {Record<string, string>} values for the fields of forms */
	window.crawl = async (paths, values) => {
		document.body.style.display = "none"; // layout and painting would take most of the CPU time
		for (const path of paths) {
			await open(`#${path}`);
			for (const link of [`#${path}`, ...viewsOf(`#${path}`)]) {
				await open(link);
				await pressAll(link, values);
			}
		}
		const found = { faults: [...faults], changes: changes.splice(0) };
		faults.clear();
		return found;
	};
})();
