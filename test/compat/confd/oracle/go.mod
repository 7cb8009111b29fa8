module skein.test/compat/confd

go 1.24
