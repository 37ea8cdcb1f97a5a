import { type ReactNode, useState } from "react";

import { Button } from "../button.tsx";
import { Dialog } from "../dialog.tsx";
import { ErrorNotice } from "../feedback.tsx";
import { TextField } from "./fields.tsx";
import { Loaded } from "../panel.tsx";
import { useReadOnce } from "../use-read-once.ts";
import { useSubmit } from "./use-submit.ts";

interface ConfirmDialogProps<Plan, Result> {
  readonly title: string;
  readonly description?: ReactNode;
  /** Asks the server what would happen. It is called once, when the dialog opens. */
  readonly plan: () => Promise<Plan>;
  /** Shows the plan. */
  readonly children: (plan: Plan) => ReactNode;
  /** Returns why a plan cannot be carried out, for example because it is empty. */
  readonly blocked?: (plan: Plan) => string | undefined;
  /** What the user must type. */
  readonly phrase: string;
  /** The label of the confirming button. */
  readonly action: string;
  /** The label of the other button, if "Cancel" would be ambiguous. */
  readonly dismiss?: string;
  /** Carries out the plan. The dialog closes if it succeeds, and shows the error if it fails. */
  readonly run: (plan: Plan) => Promise<Result>;
  /** Called on success instead of `onClose`, for an action whose result must be shown. */
  readonly onSuccess?: (result: Result) => void;
  readonly onClose: () => void;
  readonly wide?: boolean;
}

/** Guards an irreversible action: shows the server's dry-run plan, then asks for a typed confirmation. */
export function ConfirmDialog<Plan, Result>(props: ConfirmDialogProps<Plan, Result>) {
  const { title, description, phrase, action, dismiss = "Cancel", onClose, wide = false } = props;
  const [typed, setTyped] = useState("");
  const query = useReadOnce(async () => ({ plan: await props.plan() }));
  const mutation = useSubmit({ run: props.run, onSuccess: props.onSuccess ?? onClose });
  const { data } = query;
  const blocked = data === undefined ? "The plan has not loaded." : props.blocked?.(data.plan);
  // A phone's keyboard capitalises the first letter.
  const [given, wanted] = [typed.trim().toLowerCase(), phrase.toLowerCase()];
  const reason = blocked ?? (given === wanted ? undefined : `Type ${phrase} to confirm.`);
  return (
    <Dialog
      title={title}
      description={description}
      wide={wide}
      onClose={() => mutation.isPending || onClose()}
      onSubmit={() => data && reason === undefined && mutation.submit(data.plan)}
      footer={
        <>
          <Button disabled={mutation.isPending} onClick={onClose}>
            {dismiss}
          </Button>
          <Button type="submit" variant="danger" disabledReason={reason} busy={mutation.isPending}>
            {action}
          </Button>
        </>
      }
    >
      <Loaded query={query}>{({ plan }) => props.children(plan)}</Loaded>
      {blocked === undefined && (
        <TextField
          label={
            <>
              Type <code>{phrase}</code> to confirm
            </>
          }
          autoFocus
          mono
          value={typed}
          onChange={setTyped}
          error={wanted.startsWith(given) ? undefined : `This is not “${phrase}”.`}
        />
      )}
      <ErrorNotice error={mutation.error} />
    </Dialog>
  );
}
