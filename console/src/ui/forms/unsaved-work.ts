import { useLayoutEffect } from "react";

import { createStore } from "../../lib/store.ts";

/** How many things on the page would be lost with it, such as an edited form or a secret that is shown once. */
export const unsavedWork = createStore(0);

/** Counts the calling component in {@link unsavedWork} while `isUnsaved` is true. */
export function useUnsavedWork(isUnsaved: boolean): void {
  useLayoutEffect(() => {
    if (!isUnsaved) return undefined;
    unsavedWork.set(unsavedWork.get() + 1);
    return () => unsavedWork.set(unsavedWork.get() - 1);
  }, [isUnsaved]);
}
