import { theme, zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { Segmented } from "../ui/forms/fields.tsx";

const THEMES = [
  { value: "system", label: "System" },
  { value: "light", label: "Light" },
  { value: "dark", label: "Dark" },
] as const;

const ZONES = [
  { value: "local", label: "Local" },
  { value: "utc", label: "UTC" },
] as const;

/** Chooses the theme and the time zone. */
export function DisplaySettings() {
  const [chosenTheme, chosenZone] = [useStore(theme), useStore(zone)];
  return (
    <>
      <div className="row spread">
        Theme
        <Segmented label="Theme" options={THEMES} value={chosenTheme} onChange={theme.set} />
      </div>
      <div className="row spread">
        Time zone
        <Segmented label="Time zone" options={ZONES} value={chosenZone} onChange={zone.set} />
      </div>
    </>
  );
}
