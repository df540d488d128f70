// SPDX-License-Identifier: Apache-2.0
// Light or dark: as the system, unless the user has chosen one in this browser.

const STORAGE_KEY = "thebes.theme";

export const THEMES = [
	{ name: "system", label: "Theme of the system", icon: "screen" },
	{ name: "light", label: "Light theme", icon: "sun" },
	{ name: "dark", label: "Dark theme", icon: "moon" },
];

export const currentTheme = () => document.documentElement.dataset.theme ?? "system";

/** Applies and stores a choice; without one, applies the stored choice. @param {string} [chosen] */
export function applyTheme(chosen) {
	try {
		if (chosen) localStorage.setItem(STORAGE_KEY, chosen);
		chosen ??= localStorage.getItem(STORAGE_KEY) ?? undefined;
	} catch {
		// The browser forbids storage: the choice lasts until the tab is closed.
	}
	document.documentElement.dataset.theme = chosen ?? "system";
}
