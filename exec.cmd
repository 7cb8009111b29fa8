@rem Each npm script is "exec sh scripts/run.sh ...". Windows has neither exec nor sh, so cmd.exe
@rem finds this file for the first word. The failing goto ends the batch file before Node starts.
@rem Otherwise Ctrl-C would ask whether to terminate the batch job.
@rem
@rem cmd.exe parses the arguments a second time here, and could run a part of one as a command.
@rem npm escapes them for that only if it finds this file itself: in the user's folder, or on the
@rem PATH, where run-on-windows.cjs puts a copy.
@if exist "%INIT_CWD%\exec.cmd" goto :escaped
@if exist "node_modules\.bin\exec.cmd" goto :escaped
@echo skein: run your first npm command in the top folder of the clone. 1>&2
@exit /b 1
:escaped
@if not defined npm_node_execpath set "npm_node_execpath=node"
@goto :end_of_batch 2>nul || ver >nul & "%npm_node_execpath%" "%CD%\scripts\run-on-windows.cjs" %*
