# Checks and builds the programs, without optimization to save time.
BUILT := ../../.cache/languages
GO_FLAGS := -buildvcs=false -gcflags='all=-N -l -dwarf=false'
COPY_JARS := org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies
export CGO_ENABLED := 0

.PHONY: all clientv3 controller-runtime java-operator-sdk jetcd kube-rs
all: clientv3 controller-runtime java-operator-sdk jetcd kube-rs

# Its search runs `go test` itself.
clientv3:
	! gofmt -d $@ | grep .
	cd $@ && go vet .

controller-runtime:
	! gofmt -d $@ | grep .
	cd $@ && go build $(GO_FLAGS) -o ../$(BUILT)/$@/controller . && go vet $(GO_FLAGS) ./...
	cd $@ && go test $(GO_FLAGS) -c -o ../$(BUILT)/$@/suite.test ./suite

java-operator-sdk jetcd: %: $(BUILT)/%/jars
	javac -Xlint:all,-classfile,-path -Werror -proc:none -cp '$</*' -d $(BUILT)/$@/classes $@/*.java
	jar --create --file $</program.jar -C $(BUILT)/$@/classes .

$(BUILT)/%/jars: %/pom.xml
	rm -rf $@
	mvn --batch-mode --quiet --file $< $(COPY_JARS) -DoutputDirectory=../$@

kube-rs:
	cd $@ && cargo fmt --check && cargo build --target-dir ../$(BUILT)/$@
