import { Dialog } from "../ui/dialog.tsx";

const KEYS = [
  ["/", "Search events"],
  ["j", "Next row"],
  ["k", "Previous row"],
  ["Enter", "Open the row"],
  ["Esc", "Close or go back"],
  ["?", "Show this help"],
] as const;

const FILTERS = [
  ['type = "com.acme.order.*"', "Types with a prefix"],
  ["severity >= WARN", "Warnings and worse"],
  ["data.total > 100", "A value in the payload"],
  ['tags:"eu" AND NOT source = "/test"', "Several conditions"],
  ["timeout", "A word anywhere"],
] as const;

/** Lists the keyboard shortcuts and examples of filters. */
export function HelpDialog({ onClose }: { readonly onClose: () => void }) {
  return (
    <Dialog title="Help" onClose={onClose}>
      <h3>Keyboard shortcuts</h3>
      <ul className="help-list help-keys">
        {KEYS.map(([key, meaning]) => (
          <li key={key}>
            {meaning} <kbd>{key}</kbd>
          </li>
        ))}
      </ul>
      <h3>Filters</h3>
      <ul className="help-list">
        {FILTERS.map(([filter, meaning]) => (
          <li key={filter}>
            {meaning} <code>{filter}</code>
          </li>
        ))}
      </ul>
    </Dialog>
  );
}
