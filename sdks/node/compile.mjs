// Installs the development tools if they are missing or outdated, and compiles the sources into dist/.
// npm also runs it to install this folder, so it must work on Windows.
import { execSync } from "node:child_process";
import { hash } from "node:crypto";
import { copyFileSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import process from "node:process";

process.chdir(import.meta.dirname);
const toStderr = { stdio: [0, 2, 2] };
const read = (/** @type {string} */ path) => (existsSync(path) ? readFileSync(path, "utf8") : "");

if (read("package-lock.json") !== read("node_modules/.installed")) {
  // npm passes on the settings of the application's installation, which the first flags undo.
  const flags = "--prefix . --global=false --include dev --ignore-scripts --no-audit --no-fund --prefer-offline";
  execSync(`npm ci ${flags}`, toStderr);
  copyFileSync("package-lock.json", "node_modules/.installed");
}

const projects = ["tsconfig.json", "tsconfig.esm.json"];
const sources = ["src", "conformance"].flatMap((dir) => readdirSync(dir).map((name) => `${dir}/${name}`));
const texts = ["package-lock.json", ...projects, ...sources].map(read);
const inputs = hash("sha256", texts.join(""));
if (inputs !== read("dist/.inputs")) {
  rmSync("dist", { recursive: true, force: true });
  for (const project of projects) execSync(`node node_modules/typescript/bin/tsc --project ${project}`, toStderr);
  writeFileSync("dist/esm/package.json", '{"type": "module"}\n');
  writeFileSync("dist/.inputs", inputs);
}

// A copy of this folder alone lacks the message log's functions, and gives a package without them.
const functions = "../../client/msglog/postgresql.sql";
if (existsSync(functions)) copyFileSync(functions, "dist/postgresql.sql");
