// The rules of `./dev lint` for JavaScript. ./dev copies this file to build/eslint, beside the packages that it imports.
import js from "@eslint/js";
import globals from "globals";

const CONSOLE = "src/console/**";

export default [
  js.configs.recommended,
  { files: [CONSOLE], languageOptions: { globals: globals.browser } },
  { ignores: [CONSOLE], languageOptions: { globals: globals.nodeBuiltin } },
  { files: ["**/*.js", "**/*.cjs"], ignores: [CONSOLE], languageOptions: { sourceType: "commonjs", globals: globals.node } },
];
