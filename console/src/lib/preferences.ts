import { createPersistentStore, createStore } from "./store.ts";

/** The time zone in which times are shown and entered. */
export type Zone = "local" | "utc";

/** The chosen time zone. */
export const zone = createPersistentStore<Zone>("weir.zone", (stored) =>
  stored === "utc" ? "utc" : "local",
);

/** The chosen theme. */
export const theme = createPersistentStore<"system" | "light" | "dark">("weir.theme", (stored) =>
  stored === "light" || stored === "dark" ? stored : "system",
);

/** Whether the dark theme is in effect. */
export const isDark = createStore(false);

const prefersDark = matchMedia("(prefers-color-scheme: dark)");

function applyTheme(): void {
  const dark = theme.get() === "system" ? prefersDark.matches : theme.get() === "dark";
  document.documentElement.dataset["theme"] = dark ? "dark" : "light";
  isDark.set(dark);
}

theme.subscribe(applyTheme);
prefersDark.addEventListener("change", applyTheme);
applyTheme();
