import { useRef, useState } from "react";

import { fieldLabel } from "../../api/errors.ts";
import { CodeBlock } from "../details.tsx";
import { Notice } from "../feedback.tsx";
import { type Conflict, isSame, mergeEdits } from "./merge.ts";

interface EditOptions<Stored, Values> {
  /** What the fields hold. At first, that is what `valuesOf` returns for the stored version. */
  readonly values: Values;
  readonly valuesOf: (stored: Stored) => Values;
  readonly read: () => Promise<Stored>;
  /** Puts someone else's changes into the fields. */
  readonly merge: (changes: Partial<Values>, latest: Stored) => void;
  /** The paths of the stored secrets that saving `values` would replace, and that someone else may have changed. */
  readonly secretsAtRisk?: (values: Values, latest: Stored) => readonly string[];
}

/** Keeps a form from overwriting changes that its user has not seen, and from losing the user's own. */
export function useEdit<Stored, Values extends object>(options: EditOptions<Stored, Values>) {
  const { values, valuesOf, read, merge, secretsAtRisk } = options;
  const [base, setBase] = useState(values);
  const [contested, setContested] = useState<readonly Conflict[]>([]);
  const [contestedSecrets, setContestedSecrets] = useState<readonly string[]>([]);

  async function readLatest(): Promise<Stored> {
    const latest = await read();
    const stored = valuesOf(latest);
    const { merged, conflicts } = mergeEdits({ base, mine: values, theirs: stored });
    const changes = Object.entries(merged).filter(
      ([key, value]) => !isSame(value, values[key as keyof Values]),
    );
    const secrets = secretsAtRisk?.(merged, latest) ?? [];
    if (changes.length + conflicts.length + secrets.length === 0) return latest;
    merge(Object.fromEntries(changes) as Partial<Values>, latest);
    setBase(stored);
    setContested(conflicts.filter(({ path }) => !secrets.includes(path)));
    setContestedSecrets(secrets);
    const outcome =
      changes.length > 0 ? "The form now has those changes and yours. Check it" : "Check the form";
    throw new Error(
      `Nothing was saved, because this was changed while you were editing. ${outcome}, and save again.`,
    );
  }

  return {
    isDirty: !isSame(base, values),
    /** Returns the version to write over. If someone else has changed a field, it merges that and throws instead. */
    readLatest,
    /** Names the fields that both have changed, with their stored values unless those are secret. */
    conflicts: (
      <>
        {contested.map(({ path, theirs }) => (
          <Notice key={path} tone="warning">
            <strong>{labelOf(path)}</strong> was also changed elsewhere. Saving replaces that with yours.
            {typeof theirs === "string" && <CodeBlock label="The saved value" text={theirs || "(empty)"} />}
          </Notice>
        ))}
        {contestedSecrets.map((path) => (
          <Notice key={path} tone="warning">
            <strong>{labelOf(path)}</strong> may also have been changed elsewhere. Its saved value is secret,
            so the form cannot tell. Saving replaces that value.
          </Notice>
        ))}
      </>
    ),
  };
}

/**
 * Guards a dialog that replaces a secret. The returned function takes the resource's etag from when the dialog opened, and
 * its etag now. It throws once for each change between the two.
 */
export function useRotationCheck(): (openedEtag: string, latestEtag: string) => void {
  const reportedEtag = useRef<string>(undefined);
  return (openedEtag, latestEtag) => {
    if (latestEtag === (reportedEtag.current ?? openedEtag)) return;
    reportedEtag.current = latestEtag;
    throw new Error(
      "Nothing was done, because this was changed after you opened the dialog. Someone may have replaced the secret already. To replace it anyway, try again.",
    );
  };
}

/** Turns "oauth.clientId" into "Client ID", and "headers[X-Key]" into "Headers: X-Key". */
function labelOf(path: string): string {
  const rowName = /\[(.*)\]$/s.exec(path)?.[1];
  return rowName === undefined ? fieldLabel(path) : `${fieldLabel(path)}: ${rowName}`;
}
