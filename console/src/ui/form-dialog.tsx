import { useMutation } from "@tanstack/react-query";
import { type ReactNode } from "react";

import { Button } from "./button.tsx";
import { Dialog } from "./dialog.tsx";
import { FormError } from "./form-error.tsx";

interface FormDialogProps<Result> {
  readonly title: string;
  readonly description: string;
  /** The label of the submitting button. */
  readonly action: string;
  /** What the fields hold. A failure is shown until this changes. */
  readonly values: unknown;
  readonly disabled?: boolean;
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
  const { action, values, disabled = false, run, onSuccess, onBack, children, ...dialog } = props;
  const { mutate, error, isPending } = useMutation({ mutationFn: run, onSuccess, gcTime: 0 });
  return (
    <Dialog
      {...dialog}
      onSubmit={() => disabled || isPending || mutate()}
      footer={
        <>
          <Button onClick={onBack ?? dialog.onClose}>{onBack ? "Back" : "Cancel"}</Button>
          <Button type="submit" variant="primary" disabled={disabled} busy={isPending}>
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
