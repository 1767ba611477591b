// The rules of check-console and check-node. They copy this file to where its import can be found.
import js from "@eslint/js";

/** @type {import("eslint").Linter.Config[]} */
export default [
  js.configs.recommended,
  { rules: { "no-undef": "off" } }, // the type checker knows the globals
];
