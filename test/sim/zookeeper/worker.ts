import { serve } from "../seeds/worker.ts";
import { runPlan } from "./run.ts";

serve(runPlan);
