@rem Each npm script is "exec sh scripts/run.sh ...". Windows has neither exec nor sh, so cmd.exe
@rem finds this file for the first word. The failing goto ends the batch file before Node starts.
@rem Otherwise Ctrl-C would ask whether to terminate the batch job.
@if not defined npm_node_execpath set "npm_node_execpath=node"
@goto :end_of_batch 2>nul || ver >nul & "%npm_node_execpath%" "%~dp0scripts\run-on-windows.cjs" %*
