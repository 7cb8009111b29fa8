module skein.test/oracles/juicefs

go 1.27.0

require github.com/juicedata/juicefs v1.4.2

replace github.com/cloudsoda/go-smb2 => github.com/juicedata/go-smb2 v0.0.0-20260310064141-58f27d06634e
replace github.com/dgrijalva/jwt-go => github.com/golang-jwt/jwt v3.2.1+incompatible
replace github.com/hanwen/go-fuse/v2 => github.com/juicedata/go-fuse/v2 v2.1.1-0.20260819084346-22b3157c2d7f
replace github.com/hashicorp/golang-lru/v2 => github.com/juicedata/golang-lru/v2 v2.0.8-0.20251126062551-1b321869f904
replace github.com/huaweicloud/huaweicloud-sdk-go-obs => github.com/juicedata/huaweicloud-sdk-go-obs v3.22.12-0.20230228031208-386e87b5c091+incompatible
replace github.com/mattn/go-colorable => github.com/juicedata/go-colorable v0.0.0-20250208072043-a97a0c2023db
replace github.com/minio/minio => github.com/juicedata/minio v0.0.0-20260515071949-69a6cfc9da65
replace github.com/urfave/cli/v2 => github.com/juicedata/cli/v2 v2.19.4-0.20230605075551-9c9c5c0dce83
replace github.com/vbauerster/mpb/v7 => github.com/juicedata/mpb/v7 v7.0.4-0.20231024073412-2b8d31be510b
replace github.com/vmware/go-nfs-client => github.com/juicedata/go-nfs-client v0.0.0-20250220101412-d3a8c1ca64a1
replace xorm.io/xorm => gitea.com/davies/xorm v1.0.8-0.20220528043536-552d84d1b34a
