// The lints of the package and its tests.

import js from "@eslint/js";
import typescript from "typescript-eslint";

export default [
  { ignores: ["build", "dist"] },
  js.configs.recommended,
  ...typescript.configs.strict,
  {
    // A rejection that nobody handles would end the application's process.
    files: ["src/**"],
    languageOptions: { parserOptions: { projectService: true } },
    rules: { "@typescript-eslint/no-floating-promises": "error", "@typescript-eslint/no-misused-promises": "error" },
  },
  {
    // Test runners replace these globals with fake timers, but not the exports of node:timers and node:perf_hooks.
    files: ["src/**"],
    rules: {
      "no-restricted-globals": [
        "error",
        ...["setTimeout", "setInterval", "setImmediate", "clearTimeout", "clearInterval", "clearImmediate"],
        ...["queueMicrotask", "performance"],
      ],
    },
  },
];
