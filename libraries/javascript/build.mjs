// SPDX-License-Identifier: Apache-2.0
// Compiles the sources to CommonJS in dist/, with their types. Jest loads only that format. `import` loads the same
// files, because a second copy would have its own class Permanent.
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";

const STAGE = "dist-sources"; // for tsc, the extension selects the format
const config = {
	extends: "../tsconfig.json", compilerOptions: { noEmit: false, outDir: "../dist" }, files: ["index.js", "child.js"],
};

rmSync("dist", { recursive: true, force: true });
mkdirSync(STAGE, { recursive: true });
try {
	for (const name of readdirSync(".").filter((file) => file.endsWith(".mjs"))) {
		const source = readFileSync(name, "utf8").replaceAll('.mjs"', '.js"');
		writeFileSync(`${STAGE}/${name.replace(/mjs$/, "js")}`, source.replaceAll("import.meta.dirname", "__dirname"));
	}
	writeFileSync(`${STAGE}/tsconfig.json`, JSON.stringify(config));
	execFileSync(process.execPath, ["node_modules/typescript/bin/tsc", "-p", STAGE], { stdio: "inherit" });
} finally {
	rmSync(STAGE, { recursive: true });
}
