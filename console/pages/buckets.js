// SPDX-License-Identifier: Apache-2.0
import { count } from "../lib/format.js";
import { BUCKETS, storeList } from "./bucket/stores.js";

/** @param {import("../lib/page.js").Page} page */
export default function bucketsPage(page) {
	return () =>
		storeList(page, BUCKETS, [
			{ title: "Keys", cell: (bucket) => count(bucket.keys), numeric: true },
			{ title: "History", cell: (bucket) => count(bucket.history), numeric: true, wide: true },
		]);
}
