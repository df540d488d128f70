// SPDX-License-Identifier: Apache-2.0
// Draws a tree from left to right. The boxes are nested lists of links, so keyboards and screen readers follow the tree;
// the curves between them are SVG. A narrow screen shows the lists indented instead.
import { h } from "../lib/dom.js";
import { icon } from "./icons.js";

const GAP = 0.18; // between two columns, in widths of a box

/**
 * @typedef {object} TreeNode
 * @property {string} kind the small line above the title
 * @property {string} title
 * @property {string} icon
 * @property {string} [detail]
 * @property {string} [href]
 * @property {import("./layout.js").Tone} [tone] colours the icon, the detail and the curve that leads to the box
 * @property {boolean} [current]
 * @property {boolean} [faint] stands for something that is missing, or is drawn elsewhere
 * @property {TreeNode[]} [children]
 */
/** @typedef {{node: TreeNode, column: number, row: number, rows: number, children: Placed[]}} Placed `row` is the first of its `rows` */

/**
 * Gives each leaf a row of its own, and centres each parent beside its children. All rows are as high as the highest box.
 * @param {TreeNode} root
 */
function layOut(root) {
	const size = { rows: 0, columns: 0 };
	/** @type {(node: TreeNode, column: number) => Placed} */
	const place = (node, column) => {
		const row = size.rows;
		const children = (node.children ?? []).map((child) => place(child, column + 1));
		size.columns = Math.max(size.columns, column + 1);
		if (!children.length) size.rows++;
		return { node, column, children, row, rows: size.rows - row };
	};
	return { placed: place(root, 0), ...size };
}

/** @type {(parent: Placed) => import("../lib/dom.js").View} */
const curves = (parent) =>
	parent.children.map((child) => {
		const from = parent.column * (1 + GAP) + 1;
		const middle = from + GAP / 2;
		const [start, end] = [parent.row + parent.rows / 2, child.row + child.rows / 2];
		const d = `M${from} ${start}C${middle} ${start} ${middle} ${end} ${from + GAP} ${end}`;
		return [h("path", { d, class: child.node.faint || parent.node.faint ? "faint" : child.node.tone }), curves(child)];
	});

/** @type {(placed: Placed, width: number) => import("../lib/dom.js").View} */
const boxes = ({ node, column, row, rows, children }, width) =>
	h(
		"li",
		h(
			node.href ? "a.tree-box" : "div.tree-box",
			{
				href: node.href,
				class: node.faint ? "faint" : node.tone,
				"aria-current": node.current && "true",
				title: [node.title, node.detail].filter(Boolean).join("\n"),
				style: { "--left": `${(100 * column * (1 + GAP)) / width}%`, "--rows": `${row + 1} / span ${rows}` },
			},
			h("span.tree-icon", icon(node.icon)),
			h(
				"span.tree-text",
				h("span.tree-kind", node.kind),
				h("span.tree-title", node.title),
				node.detail && h("span.tree-detail", node.detail),
			),
		),
		children.length > 0 &&
			h(
				"ul",
				children.map((child) => boxes(child, width)),
			),
	);

/**
 * @param {TreeNode} root
 * @param {number} [columnsAtLeast] aligns the columns of several trees
 */
export function tree(root, columnsAtLeast = 1) {
	const { placed, rows, columns: own } = layOut(root);
	const width = Math.max(own, columnsAtLeast) * (1 + GAP) - GAP;
	return h(
		"div.tree",
		{ style: { "--boxes": String(width) } },
		h("svg", { viewBox: `0 0 ${width} ${rows}`, preserveAspectRatio: "none", "aria-hidden": "true" }, curves(placed)),
		h("ul", boxes(placed, width)),
	);
}

/** @type {(node: TreeNode) => number} */
export const treeColumns = (node) => 1 + Math.max(0, ...(node.children ?? []).map(treeColumns));
