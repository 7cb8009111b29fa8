import { serve } from "../../seeds/worker.ts";
import { runReadReplicaPlan } from "./run.ts";

serve(runReadReplicaPlan);
