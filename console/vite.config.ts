import { defineConfig } from "vite";

export default defineConfig({
  // Relative URLs let the console work under any path prefix.
  base: "./",
  build: {
    target: "es2024",
    cssTarget: ["chrome123", "firefox128", "safari17.5"],
    // The Content-Security-Policy does not allow data: URLs.
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    license: { fileName: "licenses.md" },
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
});
