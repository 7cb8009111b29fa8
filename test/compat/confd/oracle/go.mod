module skein.test/compat/confd

go 1.27.0
