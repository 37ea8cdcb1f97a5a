import { describeSamples } from "./samples.ts";

describeSamples("slow");
