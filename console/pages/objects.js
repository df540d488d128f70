// SPDX-License-Identifier: Apache-2.0
import { OBJECT_STORES, storeList } from "./bucket/stores.js";

/** @param {import("../lib/page.js").Page} page */
export default function objectsPage(page) {
	return () => storeList(page, OBJECT_STORES, []);
}
