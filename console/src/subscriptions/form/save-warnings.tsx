import { Notice } from "../../ui/feedback.tsx";

/** Shows the server's warnings about a subscription that has not been saved yet. */
export function SaveWarnings({ warnings }: { readonly warnings: readonly string[] }) {
  if (warnings.length === 0) return null;
  return (
    <Notice tone="warning">
      <div className="stack" role="alert">
        {warnings.map((warning) => (
          <p key={warning}>{warning}</p>
        ))}
        <p>Nothing has been saved yet. To keep these settings, submit the form again.</p>
      </div>
    </Notice>
  );
}
