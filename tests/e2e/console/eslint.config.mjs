// SPDX-License-Identifier: Apache-2.0
import js from "@eslint/js";

const MARKUP = "Build elements with h(), so that users' text stays text.";

export default [
	js.configs.recommended,
	{
		linterOptions: { reportUnusedDisableDirectives: "error" },
		rules: {
			"no-undef": "off", // tsc knows the browser's globals
			eqeqeq: "error",
			"prefer-const": ["error", { destructuring: "all" }],
			"no-var": "error",
			"no-eval": "error",
			"no-implied-eval": "error",
			"no-new-func": "error",
			"no-script-url": "error",
			"max-lines": ["error", 500],
			"no-restricted-properties": [
				"error",
				...["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "createContextualFragment", "srcdoc"].map((property) => ({ property, message: MARKUP })),
				{ object: "document", property: "write", message: MARKUP },
			],
		},
	},
];
