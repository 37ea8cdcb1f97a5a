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

export default defineConfig({
  // Relative URLs let the console work under any path prefix.
  base: "./",
  plugins: [fontLicenses],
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
