import { type ReactNode } from "react";

import { Button } from "../button.tsx";
import { Dialog } from "../dialog.tsx";
import { FormError } from "./form-error.tsx";
import { useSubmit } from "./use-submit.ts";

interface FormDialogProps<Result> {
  readonly title: string;
  readonly description: string;
  /** The label of the submitting button. */
  readonly action: string;
  /** What the fields hold. A failure is shown until this changes. */
  readonly values: unknown;
  /** What must be corrected before the form can be submitted. */
  readonly problem?: string | undefined;
  /** What to do if an attempt whose response was lost turns out to have created the resource. */
  readonly ifCreated?: string;
  readonly wide?: boolean;
  readonly run: () => Promise<Result>;
  readonly onSuccess: (result: Result) => void;
  /** For a later step: replaces Cancel with a button that returns to the step before. */
  readonly onBack?: (() => void) | undefined;
  readonly onClose: () => void;
  readonly children: ReactNode;
}

/** A form in a dialog, for an action that needs no typed confirmation. It stays open to show a failure. */
export function FormDialog<Result>(props: FormDialogProps<Result>) {
  const { action, values, problem, ifCreated, run, onSuccess, onBack, children, ...dialog } = props;
  const { submit, error, isPending } = useSubmit({ run, onSuccess, ifCreated });
  return (
    <Dialog
      {...dialog}
      // Closing would lose the result, which may be a secret.
      onClose={() => isPending || dialog.onClose()}
      onSubmit={() => problem === undefined && submit()}
      footer={
        <>
          <Button disabled={isPending} onClick={onBack ?? dialog.onClose}>
            {onBack ? "Back" : "Cancel"}
          </Button>
          <Button type="submit" variant="primary" disabledReason={problem} busy={isPending}>
            {action}
          </Button>
        </>
      }
    >
      {children}
      <FormError error={error} values={values} />
    </Dialog>
  );
}
