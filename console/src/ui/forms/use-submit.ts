import { Code, ConnectError } from "@connectrpc/connect";
import { useMutation, useQueryClient } from "@tanstack/react-query";
import { useRef } from "react";

import { weirErrorOf } from "#sdk/index.ts";
import { isOutcomeUnknown } from "../../api/errors.ts";

interface SubmitOptions<Result, Input> {
  readonly run: (input: Input) => Promise<Result>;
  readonly onSuccess: (result: Result) => unknown;
  /** What to do if an attempt whose response was lost turns out to have created the resource. */
  readonly ifCreated?: string | undefined;
}

/** Runs a form's action, one call at a time. After a lost response, its error says that the action may have been done. */
export function useSubmit<Result, Input = void>({
  run,
  onSuccess,
  ifCreated = "",
}: SubmitOptions<Result, Input>) {
  const queryClient = useQueryClient();
  // `isPending` changes too late to stop the second click of a double click.
  const isRunning = useRef(false);
  const wasLost = useRef(false);
  function explain(cause: unknown): never {
    if (isOutcomeUnknown(cause)) {
      wasLost.current = true;
      void queryClient.invalidateQueries();
      if (weirErrorOf(cause)?.reason === undefined)
        throw new Error(
          "No response came, so this may have been done. Check your connection, and try again.",
        );
    }
    if (wasLost.current && ConnectError.from(cause).code === Code.AlreadyExists)
      throw new Error(`It already exists, probably from your earlier attempt. ${ifCreated}`);
    throw cause;
  }
  const { mutate, ...state } = useMutation({
    mutationFn: (input: Input) => run(input).catch(explain),
    onSuccess: (result) => onSuccess(result),
    onSettled: () => void (isRunning.current = false),
    // The result may be a secret.
    gcTime: 0,
  });
  function submit(input: Input): void {
    if (isRunning.current) return;
    isRunning.current = true;
    mutate(input);
  }
  return { ...state, submit };
}
