import { useEffect, useState } from "react";

const TYPING_PAUSE_MS = 300;

/** The value as it was when the user last paused in typing. */
export function useDebounced<T>(value: T): T {
  const [debounced, setDebounced] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setDebounced(value), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return debounced;
}
