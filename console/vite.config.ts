import { defineConfig, type Plugin } from "vite";

const LICENSES = "licenses.md";
const FONTS = ["@fontsource-variable/inter", "@fontsource-variable/jetbrains-mono"];

/** Vite lists only the licences of bundled code, and the fonts are referenced from CSS. */
const fontLicenses: Plugin = {
  name: "font-licenses",
  async writeBundle({ dir }) {
    for (const font of FONTS) {
      const license = (await this.resolve(`${font}/LICENSE`)) ?? this.error(`${font} has no LICENSE file.`);
      const text = await this.fs.readFile(license.id, { encoding: "utf8" });
      await this.fs.appendFile(`${dir}/${LICENSES}`, `\n## ${font} (OFL-1.1)\n\n${text}`);
    }
  },
};

/** For `npm start -- --watch`: gives each build an id, and adds the script that reloads a page when the id changes. */
const reloadOnRebuild: Plugin = {
  name: "reload-on-rebuild",
  apply: (_, { mode }) => mode === "watch",
  transformIndexHtml: {
    order: "pre",
    handler: () => [
      { tag: "meta", attrs: { name: "watch-build", content: String(Date.now()) }, injectTo: "head" },
      { tag: "script", attrs: { type: "module", src: "./src/shell/reload.ts" }, injectTo: "head" },
    ],
  },
};

export default defineConfig({
  // Relative URLs let the console work under any path prefix.
  base: "./",
  plugins: [fontLicenses, reloadOnRebuild],
  build: {
    target: "es2024",
    cssTarget: ["chrome123", "firefox128", "safari17.5"],
    // The Content-Security-Policy does not allow data: URLs.
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    license: { fileName: LICENSES },
    rolldownOptions: { input: ["index.html", "portal.html"], checks: { moduleLevelDirective: false } },
  },
});
