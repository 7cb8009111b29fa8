import { serve } from "../../seeds/worker.ts";
import { runLearnerPlan } from "./run.ts";

serve(runLearnerPlan);
